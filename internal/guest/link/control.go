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

// This file has the commands, and the files in which a link keeps what it was told.

const (
	socketFile = "/dev/link.sock" // in memory. An abstract socket would belong to the network.
	configFile = "/config.json"
	// awaitLimit allows for three lost handshakes.
	awaitLimit = 20 * time.Second
)

type request struct{ Config *link.Config }

type answer struct {
	Status link.Status
	Error  string
}

// ask runs a command.
func ask(command string) error {
	var q request
	switch command {
	case link.Configure:
		if err := json.NewDecoder(os.Stdin).Decode(&q.Config); err != nil {
			return fmt.Errorf("could not read the configuration: %w", err)
		}
	case link.ReadStatus, link.AwaitPeers:
	default:
		return fmt.Errorf("unknown command %q", command)
	}
	for end := time.Now().Add(awaitLimit); ; time.Sleep(link.Pulse / 5) {
		status, err := send(q)
		if err != nil {
			return err
		}
		if command != link.AwaitPeers || len(status.Silent) == 0 || time.Now().After(end) {
			return json.NewEncoder(os.Stdout).Encode(status)
		}
	}
}

func send(q request) (link.Status, error) {
	var a answer
	connection, err := net.Dial("unix", socketFile)
	if err != nil {
		return a.Status, err
	}
	defer connection.Close() //nolint:errcheck // the answer has the result
	if err := errors.Join(json.NewEncoder(connection).Encode(q), json.NewDecoder(connection).Decode(&a)); err != nil {
		return a.Status, err
	}
	if a.Error != "" {
		return a.Status, errors.New(a.Error)
	}
	return a.Status, nil
}

// answerCommands takes one command at a time.
func (n *node) answerCommands() error {
	listener, err := net.Listen("unix", socketFile)
	if err != nil {
		return err
	}
	for {
		connection, err := listener.Accept()
		if err != nil {
			return err
		}
		var q request
		var a answer
		err = errors.Join(connection.SetDeadline(time.Now().Add(awaitLimit)), json.NewDecoder(connection).Decode(&q))
		if err == nil && q.Config != nil {
			next := q.Config.After(n.current())
			err = errors.Join(n.configure(next), save(configFile, next))
		}
		if err != nil {
			a.Error = err.Error()
		}
		a.Status = n.status()
		_ = json.NewEncoder(connection).Encode(a) // the client reports it
		_ = connection.Close()
	}
}

// save writes a file so that it is whole after a power cut.
func save(name string, value any) error {
	file, err := os.OpenFile(name+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(json.NewEncoder(file).Encode(value), file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), name)
}

// load leaves the value as it is if the file is missing.
func load(name string, value any) error {
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(text, value)
}
