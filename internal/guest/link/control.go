//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// This file implements the subcommands with which the provider controls a link. The provider executes the link program inside the link's container, and
// that client process sends a JSON request to the running link over a Unix socket. The link stores the configuration that it receives, for its next start.

const (
	// socketFile is in /dev, which is in memory. It is not an abstract socket, which would be visible to the whole network namespace.
	socketFile = "/dev/link.sock"
	configFile = "/config.json"
	// commandTimeout is how long link.AwaitPeers waits, and how long one request may take. It allows for three lost WireGuard handshakes.
	commandTimeout = 20 * time.Second
)

// request is the client's message. Without a Config, it only asks for the status.
type request struct{ Config *link.Config }

type response struct {
	Status link.Status
	Error  string
}

// runClient runs a subcommand and prints the link's status. For link.AwaitPeers, it polls until no peer is silent or the timeout expires.
func runClient(command string) error {
	var req request
	switch command {
	case link.Configure:
		if err := json.NewDecoder(os.Stdin).Decode(&req.Config); err != nil {
			return fmt.Errorf("could not read the configuration: %w", err)
		}
	case link.ReadStatus, link.AwaitPeers:
	default:
		return fmt.Errorf("unknown command %q", command)
	}

	for end := time.Now().Add(commandTimeout); ; time.Sleep(link.ScanInterval / 5) {
		status, err := sendRequest(req)
		if err != nil {
			return err
		}
		if command != link.AwaitPeers || len(status.Silent) == 0 || time.Now().After(end) {
			return json.NewEncoder(os.Stdout).Encode(status)
		}
	}
}

// sendRequest sends one request to the running link, and returns its status.
func sendRequest(req request) (link.Status, error) {
	var resp response
	connection, err := net.Dial("unix", socketFile)
	if err != nil {
		return resp.Status, err
	}
	defer connection.Close() //nolint:errcheck // the response reports the result
	if err := errors.Join(json.NewEncoder(connection).Encode(req), json.NewDecoder(connection).Decode(&resp)); err != nil {
		return resp.Status, err
	}
	if resp.Error != "" {
		return resp.Status, errors.New(resp.Error)
	}
	return resp.Status, nil
}

// serveCommands handles the requests of clients, one at a time.
func (n *node) serveCommands() error {
	listener, err := net.Listen("unix", socketFile)
	if err != nil {
		return err
	}
	for {
		connection, err := listener.Accept()
		if err != nil {
			return err
		}

		var req request
		var resp response
		err = errors.Join(connection.SetDeadline(time.Now().Add(commandTimeout)), json.NewDecoder(connection).Decode(&req))
		if err == nil && req.Config != nil {
			next := req.Config.WithKeysFrom(n.currentConfig())
			err = errors.Join(n.configure(next), saveJSON(configFile, next))
		}
		if err != nil {
			resp.Error = err.Error()
		}
		resp.Status = n.status()
		_ = json.NewEncoder(connection).Encode(resp) // the client reports a missing response
		_ = connection.Close()
	}
}

// saveJSON replaces a file atomically, so that a power cut can't leave it incomplete.
func saveJSON(name string, value any) error {
	file, err := os.OpenFile(name+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(file).Encode(value), file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), name)
}

// loadJSON decodes a file into value. It leaves value unchanged if the file doesn't exist.
func loadJSON(name string, value any) error {
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(text, value)
}
