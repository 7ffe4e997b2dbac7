//go:build linux

package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"
)

// This file talks to Incus, through the socket that each container has for itself.

const (
	incusSocket = "/dev/incus/sock"
	incusLimit  = 2 * time.Second
	tagPrefix   = "user.homelab-ops."
)

// beginRequest sends a request, and returns its connection.
func beginRequest(method, target, body string) (net.Conn, error) {
	conn, err := net.DialTimeout("unix", incusSocket, incusLimit)
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Fprintf(conn, "%s %s HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", method, target, len(body), body); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// askIncus returns the body of an answer. It is empty if there is no such thing.
func askIncus(method, target, body string) (string, error) {
	conn, err := beginRequest(method, target, body)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(incusLimit)) // it fails only if the connection is closed
	answer, err := io.ReadAll(conn)
	if err != nil {
		return "", err
	}

	head, content, _ := strings.Cut(string(answer), "\r\n\r\n")
	switch status := statusOf(head); status {
	case 200:
		return strings.TrimSpace(content), nil
	case 404:
		return "", nil
	default:
		return "", fmt.Errorf("the answer of Incus has the status %d", status)
	}
}

// statusOf returns the status of an HTTP response; 0 for any other text.
func statusOf(response string) (status int) {
	var version string
	_, _ = fmt.Sscanf(response, "HTTP/%s %d", &version, &status)
	return status
}

// readTag returns a key of the instance's configuration.
func readTag(key string) (string, error) { return askIncus("GET", "/1.0/config/"+key, "") }

// isCandidate reports whether the instance is still behind its health gate. The provider then decides about restarts, and must see each exit.
func isCandidate() bool {
	phase, _ := readTag(tagPrefix + "phase")
	return phase == "candidate"
}

// showReady makes Incus show the instance as ready, or as only running.
func showReady(ready bool) error {
	state := "Started"
	if ready {
		state = "Ready"
	}
	shown, err := askIncus("GET", "/1.0", "")
	if err != nil || strings.Contains(shown, `"state":"`+state+`"`) {
		return err
	}
	_, err = askIncus("PATCH", "/1.0", `{"state":"`+state+`"}`)
	return err
}

// followTags calls changed when a tag or a device may have changed, and after each restart of Incus. It never returns.
func followTags(changed func()) {
	for ; ; time.Sleep(5 * time.Second) {
		conn, err := beginRequest("GET", "/1.0/events?type=config,device", "")
		if err != nil {
			continue
		}
		followEvents(conn, changed)
		_ = conn.Close()
	}
}

// followEvents calls changed for each event until the connection ends, and also after ever longer pauses. While Incus 7.0 starts, it first answers
// its containers, and later forgets which of them are ready. No event tells that.
func followEvents(conn net.Conn, changed func()) {
	connected := time.Now()
	events := make([]byte, 4096)
	for {
		_ = conn.SetReadDeadline(time.Now().Add(5*time.Second + time.Since(connected))) // it fails only if the connection is closed
		_, err := conn.Read(events)                                                     // the first read has the header of the response
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		changed()
	}
}
