//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
)

// Lab is a running private Incus server.
type Lab struct {
	state  state
	record Record
	server Server

	clientCertificate, clientKey, serverCertificate string

	alone bool // returned by AttachAlone
}

var (
	// errIncomplete means that the start of the lab was interrupted.
	errIncomplete = errors.New("the start was interrupted")
	// errStopped means that the lab exists, but its daemon isn't running.
	errStopped = errors.New("the daemon isn't running")
)

// Open returns the lab in dir, which must be running.
func Open(dir string) (*Lab, error) {
	lab, err := open(dir)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}
	return lab, nil
}

// open is like Open. If the daemon isn't running, it returns errStopped and also the lab, so that the caller can start
// it.
func open(dir string) (*Lab, error) {
	record, err := state(dir).readRecord()
	if err != nil {
		return nil, err
	}
	if !record.Complete {
		return nil, errIncomplete
	}
	lab := &Lab{state: state(dir), record: record, server: newServer(dir)}
	if err := lab.readCertificates(); err != nil {
		return nil, err
	}
	if !record.Emulated && lab.server.Pid() == 0 {
		return lab, errStopped
	}
	return lab, nil
}

// Dir returns the lab's state directory.
func (l *Lab) Dir() string { return string(l.state) }

// Record returns the lab's settings.
func (l *Lab) Record() Record { return l.record }

// Server returns the lab's daemon.
func (l *Lab) Server() Server { return l.server }

// Socket returns the path of the daemon's Unix socket.
func (l *Lab) Socket() string { return l.server.Socket() }

// Address returns the URL of the daemon's HTTPS listener.
func (l *Lab) Address() string { return "https://" + l.record.Address }

// Pool returns the name of the storage pool.
func (l *Lab) Pool() string { return l.record.Pool }

// Network returns the name of the managed bridge.
func (l *Lab) Network() string { return l.record.Bridge }

// StaticAddress returns the i-th address of the bridge's subnet outside the DHCP range.
func (l *Lab) StaticAddress(i int) netip.Addr { return l.record.Subnet.Static(i % staticCount) }

// ClientCertificatePath returns the path of a client certificate that the daemon trusts.
func (l *Lab) ClientCertificatePath() string { return l.state.clientCertificate() }

// ClientKeyPath returns the path of the client certificate's key.
func (l *Lab) ClientKeyPath() string { return l.state.clientKey() }

// ServerCertificatePath returns the path of the daemon's certificate, for pinning.
func (l *Lab) ServerCertificatePath() string { return filepath.Join(l.server.Dir, "server.crt") }

// ClientCertificate returns a client certificate that the daemon trusts, in PEM format.
func (l *Lab) ClientCertificate() string { return l.clientCertificate }

// ClientKey returns the key of the client certificate, in PEM format.
func (l *Lab) ClientKey() string { return l.clientKey }

// ServerCertificate returns the daemon's certificate, in PEM format, for pinning.
func (l *Lab) ServerCertificate() string { return l.serverCertificate }

// Incus runs the incus CLI against the lab and returns its output.
func (l *Lab) Incus(ctx context.Context, arguments ...string) (string, error) {
	return l.server.Run(ctx, arguments...)
}

// IncusWith is like Incus, with data on standard input.
func (l *Lab) IncusWith(ctx context.Context, input string, arguments ...string) (string, error) {
	return l.server.runWithInput(ctx, input, arguments...)
}

func (l *Lab) readCertificates() error {
	for path, text := range map[string]*string{
		l.ClientCertificatePath(): &l.clientCertificate,
		l.ClientKeyPath():         &l.clientKey,
		l.ServerCertificatePath(): &l.serverCertificate,
	} {
		data, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("read lab certificate: %w", err)
		}
		*text = string(data)
	}
	return nil
}

// serverVersion returns Incus's version from the response to GET /1.0.
func serverVersion(answer string) string {
	var response struct {
		Metadata struct {
			Environment struct {
				ServerVersion string `json:"server_version"`
			} `json:"environment"`
		} `json:"metadata"`
	}
	if err := json.Unmarshal([]byte(answer), &response); err != nil {
		return "unknown"
	}
	return response.Metadata.Environment.ServerVersion
}
