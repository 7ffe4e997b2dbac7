package probe

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

// TestMain lets the test binary act as the tools of an image, depending on the name with which it is called.
func TestMain(m *testing.M) {
	if name := filepath.Base(os.Args[0]); slices.Contains([]string{"nc", "busybox", "socat"}, name) {
		os.Exit(standIn(name, os.Args[1:]))
	}
	// The lab's daemon keeps running after the test that started it, and so does the goroutine that waits for it.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/homelabops/terraform-provider-homelabops/internal/test/lab.reap"))
}

// standIn connects to a port as the named tool would. It imitates only the tool's arguments and exit codes. The lab tests
// use the real tools.
func standIn(name string, args []string) int {
	if name == "busybox" {
		if args[0] != "nc" {
			return 127
		}
		args = args[1:]
	}
	if len(args) == 1 {
		return 1 // --help
	}
	address := net.JoinHostPort(args[0], args[1])
	if name == "socat" {
		address = strings.TrimPrefix(args[1], "TCP:")
	}
	conn, err := net.Dial("tcp", address)
	if err != nil {
		_, _ = os.Stderr.WriteString("Connection refused\n")
		return 1
	}
	go func() {
		_, _ = io.Copy(conn, os.Stdin)
		_ = conn.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(os.Stdout, conn)
	return 0
}
