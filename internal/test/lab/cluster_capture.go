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

// Capture calls during, and returns the Ethernet frames that the member sent and received in that time on its link to the other members.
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

	// When during returns, an expired deadline ends the read loop below.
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

// Command returns a command that runs a program of the test machine in the member's network namespace.
func (m Member) Command(ctx context.Context, arguments ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + m.networkNamespace()}, arguments...)...)
}
