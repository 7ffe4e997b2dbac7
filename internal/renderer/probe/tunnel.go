package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// tunnelScript connects its standard input and output to a port, using tools from the image. With bash, it prints
// tunnelOpen once the connection is open. The other tools don't report whether they have connected. Before the script starts
// one of them, it prints the listening ports for checkListening, then tunnelOpen.
//
// The tools are tried in this order:
//   - bash is first, because it reports connection errors.
//   - busybox nc closes only the sending side when its input ends, so it still receives the response.
//   - socat does the same, but exits half a second later.
//   - Other versions of nc are last, because OpenBSD's doesn't exit when the other side closes the connection.
//
// The script detects each tool by asking for its help text. An exit code of 126 or higher means that the tool can't run.
const tunnelScript = `export LC_ALL=C
has() { "$@" </dev/null >/dev/null 2>&1; [ $? -lt 126 ]; }
has bash --help && has dd --help && exec bash -c "$3" bash "$1" "$2"
grep -h -e local_address -e ' 0A ' /proc/net/tcp /proc/net/tcp6 >&2 2>/dev/null
open() { echo ` + tunnelOpen + ` >&2; exec "$@"; }
has busybox nc --help && open busybox nc "$1" "$2"
case $1 in *:*) address="[$1]" ;; *) address=$1 ;; esac
has socat -h && open socat - "TCP:$address:$2"
has nc --help && open nc "$1" "$2"
exit ` + noTunnel

// bashTunnel uses bash's own TCP connections (REDIRECTION in bash(1)). The main process receives, and a background process
// sends. When the tunnel is closed, Incus kills only the main process, so the sender could hang forever. A watchdog prevents
// that: it kills the sender when descriptor 5 of the main process closes.
//
// The script uses dd, because busybox cat copies from socket to pipe with sendfile(2). sendfile locks the pipe while waiting
// for the socket (seen with Linux 6.18), so data in the pipe can't be read until more arrives.
const bashTunnel = `exec 3<>"/dev/tcp/$1/$2" || exit 1
dd bs=65536 <&0 >&3 2>/dev/null & up=$!
exec 5> >(exec >/dev/null 2>&1 3>&-; read -r _; kill -9 $up)
echo ` + tunnelOpen + ` >&2
exec dd bs=65536 <&3`

const (
	tunnelOpen = "homelabops-tunnel-open"
	noTunnel   = "86" // exit code for "no tool found"; shells don't use 86
)

var errNoTunnel = errors.New("the image has neither bash nor nc nor socat to open the connection")

// tunnel connects to a port through a command inside the instance. Closing the connection ends the command.
func tunnel(ctx context.Context, server Server, instance, address string, port int) (net.Conn, error) {
	for _, shell := range [][]string{{"sh"}, {"busybox", "sh"}} {
		var heard string
		post := incus.ExecPost{Command: append(shell[:len(shell):len(shell)], "-c", tunnelScript, "tunnel", address, strconv.Itoa(port), bashTunnel)}
		conn, err := server.DialExec(ctx, instance, post, func(said string) bool {
			heard = said
			return strings.Contains(said, tunnelOpen)
		})
		if err == nil {
			if err := checkListening(heard, address, port); err != nil {
				_ = conn.Close()
				return nil, err
			}
			return conn, nil
		}
		var exit *incus.ExitError
		switch {
		case errors.Is(err, incus.ErrCommandNotFound), errors.As(err, &exit) && (exit.Code == 126 || exit.Code == 127):
			continue
		case exit == nil:
			return nil, &routeError{err}
		case strconv.Itoa(exit.Code) == noTunnel:
			return nil, &routeError{errNoTunnel}
		case strings.Contains(exit.Said, "Connection refused"):
			return nil, errRefused
		}
		return nil, exit
	}
	return nil, &routeError{fmt.Errorf("%w, and it has no shell", errNoTunnel)}
}

// checkListening returns an error if the port is missing from table, the socket list printed by tunnelScript. It succeeds if there
// is no list: the script prints one only for tools that can't report a failed connection.
func checkListening(table, address string, port int) error {
	if !strings.Contains(table, "local_address") {
		return nil
	}
	err := checkNotLoopbackOnly(table, port)
	if own, parseErr := netip.ParseAddr(address); parseErr == nil && own.IsLoopback() && errors.Is(err, errLoopbackOnly) {
		return nil
	}
	return err
}
