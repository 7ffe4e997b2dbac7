package incus

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"
)

// This file connects to a server that has several addresses, by trying them in parallel with staggered starts.

// dialStagger is how long one address is tried before the next attempt starts in parallel. Without it, a firewall that drops packets would cost a full
// dialTimeout for each address.
const dialStagger = time.Second

// addresses holds the alternative addresses of one server, each as host:port.
type addresses struct {
	all     []string
	working atomic.Int64 // index of the address that connected most recently
}

func newAddresses(first endpoint, fallbacks []string) (*addresses, error) {
	a := &addresses{all: []string{strings.TrimPrefix(first.base, "https://")}}
	for _, address := range fallbacks {
		other, err := parseAddress(address)
		if err != nil {
			return nil, err
		}
		if !other.tls {
			return nil, fmt.Errorf("invalid address %q: use https://host:port", address)
		}
		a.all = append(a.all, strings.TrimPrefix(other.base, "https://"))
	}
	return a, nil
}

// dialResult is the result of connecting to one address.
type dialResult struct {
	index int
	conn  net.Conn
	err   error
}

// dial returns the first connection that succeeds. It starts with the address that connected most recently, and adds the next address whenever an attempt
// fails or dialStagger has passed.
func (a *addresses) dial(ctx context.Context, connect func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	outcomes := make(chan dialResult, len(a.all))
	first := int(a.working.Load())
	var failures []error
	for started := 0; len(failures) < len(a.all); {
		if started < len(a.all) {
			index := (first + started) % len(a.all)
			started++
			go func() {
				conn, err := connect(ctx, a.all[index])
				outcomes <- dialResult{index, conn, err}
			}()
		}

		select {
		case got := <-outcomes:
			if got.err == nil {
				a.working.Store(int64(got.index))
				go closeLate(outcomes, started-len(failures)-1)
				return got.conn, nil
			}
			failures = append(failures, got.err)
		case <-time.After(dialStagger):
		}
	}
	return nil, errors.Join(failures...)
}

// closeLate waits for the pending attempts, and closes the connections that they still establish.
func closeLate(outcomes <-chan dialResult, pending int) {
	for range pending {
		if late := <-outcomes; late.err == nil {
			_ = late.conn.Close()
		}
	}
}
