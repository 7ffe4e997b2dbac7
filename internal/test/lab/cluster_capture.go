//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"
)

// Capture returns the frames that a member has exchanged with the other members during a call.
func (m Member) Capture(during func()) (frames [][]byte, err error) {
	socket, err := openIn(m.networkNamespace(), func() (*packet.Conn, error) {
		devices, err := net.Interfaces()
		for _, device := range devices {
			addresses, _ := device.Addrs()
			if slices.ContainsFunc(addresses, func(a net.Addr) bool { return strings.HasPrefix(a.String(), m.IP().String()+"/") }) {
				return packet.Listen(&device, packet.Raw, unix.ETH_P_ALL, nil)
			}
		}
		return nil, errors.Join(fmt.Errorf("no interface of %s has %s", m.Name, m.IP()), err)
	})
	if err != nil {
		return nil, err
	}
	defer socket.Close() //nolint:errcheck // it was only read
	go func() {
		during()
		_ = socket.SetDeadline(time.Now())
	}()
	for buffer := make([]byte, 1<<17); ; {
		size, _, err := socket.ReadFrom(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return frames, nil
		}
		if err != nil {
			return frames, err
		}
		frames = append(frames, slices.Clone(buffer[:size]))
	}
}

// Command returns a command of this machine that runs in the network of a member.
func (m Member) Command(ctx context.Context, arguments ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + m.networkNamespace()}, arguments...)...)
}
