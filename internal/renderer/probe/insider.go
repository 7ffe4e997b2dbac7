package probe

import (
	"syscall"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// sendAsInsider lets a direct connection reach an instance that holds back its clients; see launcher.Hold.
func sendAsInsider(network, _ string, conn syscall.RawConn) error {
	level, option := syscall.IPPROTO_IP, syscall.IP_TTL
	if network == "tcp6" {
		level, option = syscall.IPPROTO_IPV6, syscall.IPV6_UNICAST_HOPS
	}
	return conn.Control(func(socket uintptr) {
		_ = setOption(syscall.SetsockoptInt, socket, level, option) // after a failure, the check takes its next route
	})
}

// setOption exists because the type of a socket differs on Windows.
func setOption[Socket ~int | ~uintptr](set func(Socket, int, int, int) error, socket uintptr, level, option int) error {
	return set(Socket(socket), level, option, launcher.InsiderTTL)
}
