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

// This file is a minimal client for Incus's guest API, the Unix socket through which a container reads its own configuration and reports its state. A "tag"
// is a user.* key in that configuration.

const (
	incusSocket  = "/dev/incus/sock"
	incusTimeout = 2 * time.Second
	tagPrefix    = "user.homelab-ops."
)

// beginRequest sends a request, and returns the connection from which to read the response.
func beginRequest(method, target, body string) (net.Conn, error) {
	conn, err := net.DialTimeout("unix", incusSocket, incusTimeout)
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Fprintf(conn, "%s %s HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", method, target, len(body), body); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// callIncus sends a request and returns the body of the response. It returns "" and no error for the status 404.
func callIncus(method, target, body string) (string, error) {
	conn, err := beginRequest(method, target, body)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()

	_ = conn.SetDeadline(time.Now().Add(incusTimeout)) // it fails only if the connection is closed
	response, err := io.ReadAll(conn)
	if err != nil {
		return "", err
	}

	head, content, _ := strings.Cut(string(response), "\r\n\r\n")
	switch status := parseHTTPStatus(head); status {
	case 200:
		return strings.TrimSpace(content), nil
	case 404:
		return "", nil
	default:
		return "", fmt.Errorf("the answer of Incus has the status %d: %.200s", status, strings.TrimSpace(content))
	}
}

// parseHTTPStatus returns the status code of an HTTP response, or 0 if the text is not an HTTP response.
func parseHTTPStatus(response string) (status int) {
	var version string
	_, _ = fmt.Sscanf(response, "HTTP/%s %d", &version, &status)
	return status
}

// readTag returns the value of a key in the instance's configuration, or "" if the key is not set.
func readTag(key string) (string, error) { return callIncus("GET", "/1.0/config/"+key, "") }

// isCandidate reports whether the instance is new and has not passed the health gate of its rollout yet. The launcher must not restart a candidate, because
// the provider has to see each exit and decides about restarts itself.
func isCandidate() bool {
	phase, _ := readTag(tagPrefix + "phase")
	return phase == "candidate"
}

// reportReady sets the instance's state in Incus to Ready or to Started, unless it already has that state.
func reportReady(ready bool) error {
	state := "Started"
	if ready {
		state = "Ready"
	}
	current, err := callIncus("GET", "/1.0", "")
	if err != nil || strings.Contains(current, `"state":"`+state+`"`) {
		return err
	}
	_, err = callIncus("PATCH", "/1.0", `{"state":"`+state+`"}`)
	return err
}

// watchConfig calls changed whenever a tag or a device may have changed, and after each restart of Incus. It never returns.
func watchConfig(changed func()) {
	for ; ; time.Sleep(5 * time.Second) {
		conn, err := beginRequest("GET", "/1.0/events?type=config,device", "")
		if err != nil {
			continue
		}
		readEvents(conn, changed)
		_ = conn.Close()
	}
}

// readEvents calls changed for each event until the connection ends. It also calls changed without an event, at growing intervals: a starting Incus 7.0
// first serves its containers and only later forgets which of them are ready, and no event reports that.
func readEvents(conn net.Conn, changed func()) {
	connected := time.Now()
	events := make([]byte, 4096)
	for {
		_ = conn.SetReadDeadline(time.Now().Add(5*time.Second + time.Since(connected))) // it fails only if the connection is closed
		_, err := conn.Read(events)                                                     // the first read returns the response header
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
		changed()
	}
}
