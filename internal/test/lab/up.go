//go:build linux

package lab

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"text/template"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/tool"
)

// poolName is the name of the storage pool in every lab.
const poolName = "default"

// addressLock is held while a lab chooses its addresses, so that no other lab chooses the same.
const addressLock = "/var/tmp/homelabops-lab-addresses.lock"

// Up starts the lab in dir and returns it. If the lab exists but its daemon isn't running, Up restarts the daemon. If
// an earlier start was interrupted, Up deletes the incomplete lab and creates a new one. Progress is written to log.
func Up(ctx context.Context, dir string, log io.Writer) (*Lab, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("the lab needs root to create bridges, mounts and containers")
	}
	held, err := lock(ctx, state(dir).lock(), exclusive)
	if err != nil {
		return nil, fmt.Errorf("start lab: %w", err)
	}
	defer held.unlock()

	found, err := open(dir)
	switch {
	case err == nil:
		return found, found.sweep(ctx, log)
	case errors.Is(err, errStopped):
		fmt.Fprintf(log, "restarting the stopped daemon of %s\n", dir)
		if err := found.revive(ctx); err != nil {
			return nil, err
		}
		return found, found.sweep(ctx, log)
	case errors.Is(err, errNoRecord), errors.Is(err, errIncomplete):
		if err := down(ctx, dir); err != nil {
			return nil, fmt.Errorf("delete leftovers of an earlier lab: %w", err)
		}
	default:
		return nil, err
	}

	created := &Lab{state: state(dir), server: newServer(dir)}
	if err := created.create(ctx, log); err != nil {
		return nil, errors.Join(fmt.Errorf("start lab: %w", err), down(context.WithoutCancel(ctx), dir))
	}
	return created, nil
}

// newServer returns the daemon of the lab in dir.
func newServer(dir string) Server {
	return Server{Dir: state(dir).daemon(), Log: string(state(dir)) + "/incusd.log", CLI: state(dir).cli()}
}

// bridgeName returns the name of the lab's bridge, a hash of the directory. It is unique, and can be computed even if the
// record is lost. It is short, because interface names have at most 15 characters.
func bridgeName(dir string) string {
	return fmt.Sprintf("hlab%x", sha256.Sum256([]byte(dir)))[:12]
}

func (l *Lab) create(ctx context.Context, log io.Writer) error {
	if err := os.MkdirAll(string(l.state), 0o711); err != nil { // readable for dnsmasq, which doesn't run as root
		return fmt.Errorf("create state directory: %w", err)
	}
	if err := makeClientCertificate(l.state.clientCertificate(), l.state.clientKey()); err != nil {
		return err
	}
	if err := l.server.Start(ctx); err != nil {
		return err
	}
	addresses, err := lock(ctx, addressLock, exclusive)
	if err != nil {
		return err
	}
	defer addresses.unlock()
	if l.record, err = plan(ctx, l.state); err != nil {
		return err
	}
	if err := l.state.writeRecord(l.record); err != nil {
		return err
	}
	if err := l.initialise(ctx); err != nil {
		return err
	}
	if l.record.PoolDriver != "btrfs" {
		fmt.Fprintf(log, "using the slower storage driver %s, because btrfs isn't possible: %s\n", l.record.PoolDriver, l.record.PoolReason)
	}
	if _, err := l.server.Run(ctx, "config", "trust", "add-certificate", l.state.clientCertificate(), "--name", "lab"); err != nil {
		return err
	}
	if err := l.routeForwards(ctx); err != nil {
		return err
	}
	version, err := l.server.Run(ctx, "query", "/1.0", "--raw")
	if err != nil {
		return err
	}
	l.record.IncusVersion = serverVersion(version)
	l.record.Complete = true
	if err := l.readCertificates(); err != nil {
		return err
	}
	return l.state.writeRecord(l.record)
}

// plan chooses a free subnet and port, and returns the lab's settings.
func plan(ctx context.Context, dir state) (Record, error) {
	subnet, err := freeSubnet(ctx)
	if err != nil {
		return Record{}, err
	}
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return Record{}, fmt.Errorf("find a free port: %w", err)
	}
	defer listener.Close()
	return Record{
		Address: listener.Addr().String(), Bridge: bridgeName(string(dir)), Subnet: subnet, Pool: poolName, PoolDriver: "btrfs",
	}, nil
}

// networkPreseed configures a new daemon. It sets dns.mode to none, because Incus otherwise rejects two instances with the
// same name on one network, even in different projects. Tests often use the same names.
var networkPreseed = template.Must(template.New("network").Parse(`
config:
  core.https_address: {{.Address}}
  images.auto_update_interval: "0"
networks:
- name: {{.Bridge}}
  type: bridge
  config:
    ipv4.address: {{.Subnet.Gateway}}/{{.Subnet.Bridge.Bits}}
    ipv4.dhcp.ranges: {{.DHCP}}
    ipv4.dhcp.expiry: 10m
    ipv4.nat: "true"
    ipv6.address: none
    dns.mode: none
`))

// profilePreseed configures the default profile after the pool exists.
var profilePreseed = template.Must(template.New("profile").Parse(`
profiles:
- name: default
  devices:
    root: {type: disk, path: /, pool: {{.Pool}}}
    eth0: {type: nic, name: eth0, network: {{.Bridge}}}
`))

// initialise creates the listener, network, pool and profile of a new daemon.
func (l *Lab) initialise(ctx context.Context) error {
	if err := l.preseed(ctx, networkPreseed); err != nil {
		return err
	}
	if err := l.makePool(ctx); err != nil {
		return err
	}
	return l.preseed(ctx, profilePreseed)
}

// makePool creates a btrfs pool on a loop file, or a dir pool if that isn't possible.
func (l *Lab) makePool(ctx context.Context) error {
	size, err := poolSize(string(l.state))
	if err != nil {
		return err
	}
	_, failure := l.server.Run(ctx, "storage", "create", l.record.Pool, "btrfs", fmt.Sprintf("size=%dGiB", size))
	if failure == nil {
		return nil
	}
	l.record.PoolDriver, l.record.PoolReason = "dir", failure.Error()
	if _, err := l.server.Run(ctx, "storage", "create", l.record.Pool, "dir"); err != nil {
		return errors.Join(failure, err)
	}
	return nil
}

// preseed sends configuration to the daemon.
func (l *Lab) preseed(ctx context.Context, document *template.Template) error {
	var text strings.Builder
	if err := document.Execute(&text, struct {
		Record
		DHCP string
	}{l.record, l.record.Subnet.dhcpRange()}); err != nil {
		return fmt.Errorf("build preseed: %w", err)
	}
	return retryMissingInterface(ctx, func() error {
		_, err := l.server.runWithInput(ctx, text.String(), "admin", "init", "--preseed")
		return err
	})
}

// poolSize returns the maximum size of a btrfs pool's loop file, in GiB. The file is sparse.
func poolSize(dir string) (int, error) {
	var free syscall.Statfs_t
	if err := syscall.Statfs(dir, &free); err != nil {
		return 0, fmt.Errorf("read free space of %s: %w", dir, err)
	}
	available := int(free.Bavail * uint64(free.Bsize) >> 30)
	size := min(20, available*2/3)
	if size < 2 {
		return 0, fmt.Errorf("%s has %d GiB of free space, but the lab needs 3 GiB", dir, available)
	}
	return size, nil
}

// routeForwards adds a route that makes the listen addresses of network forwards local to this machine. Without it,
// forwards don't work for connections from this machine. If an address has no forward, connections are refused at once,
// so that tests detect even a short interruption.
func (l *Lab) routeForwards(ctx context.Context) error {
	return ip(ctx, "route", "replace", "local", l.record.Subnet.Forwards().String(), "dev", "lo")
}

// revive starts the daemon of an existing lab after a crash or a restart of the machine.
func (l *Lab) revive(ctx context.Context) error {
	if err := l.start(ctx); err != nil {
		return fmt.Errorf("restart the lab's daemon (to create a new lab, run `make lab-down lab-up`): %w", err)
	}
	return l.routeForwards(ctx)
}

func ip(ctx context.Context, arguments ...string) error {
	if output, err := tool.Command(ctx, "ip", arguments...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(arguments, " "), err, strings.TrimSpace(string(output)))
	}
	return nil
}
