//go:build linux

package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Behaviours of a release.
const (
	good = "good" // writes its heartbeat
	bad  = "bad"  // never writes it
)

const beat = 2 * time.Second

// runAgent writes a heartbeat and listens on port 8080:
//
//	/           the version
//	/identity   the HOMELABOPS_* and AGENT_* environment variables, sorted
func runAgent(ctx context.Context, arguments []string) error {
	flags := flag.NewFlagSet("agent", flag.ExitOnError)
	version := flags.String("version", "", "version to return at /")
	behaviour := flags.String("behaviour", good, good+" or "+bad)
	heartbeat := flags.String("heartbeat", "/run/homelab-ops/heartbeat", "file to write")
	listen := flags.String("listen", ":8080", "address to listen on")
	if err := flags.Parse(arguments); err != nil {
		return err
	}
	go func() {
		if err := keepBeating(ctx, *heartbeat, *behaviour); err != nil {
			log.Fatal("Error: ", err)
		}
	}()
	return serve(ctx, *listen, agentHandler(*version, os.Environ()))
}

// keepBeating writes the heartbeat until the context ends.
func keepBeating(ctx context.Context, path, behaviour string) error {
	ticker := time.NewTicker(beat)
	defer ticker.Stop()
	for {
		now := time.Now()
		if behaviour == good {
			if err := writeHeartbeat(path, now); err != nil {
				return err
			}
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// writeHeartbeat replaces the file atomically.
func writeHeartbeat(path string, now time.Time) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	text := fmt.Sprintf("%s %s %s\n", now.UTC().Format(time.RFC3339), os.Getenv("AGENT_NODE_NAME"), os.Getenv("AGENT_INSTANCE_NAME"))
	if err := os.WriteFile(path+".new", []byte(text), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

func agentHandler(version string, environment []string) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/identity", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, identity(environment)) })
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, version) })
	return mux
}

// identity returns the variables that identify this instance, one per line.
func identity(environment []string) string {
	var text strings.Builder
	for _, variable := range slices.Sorted(slices.Values(environment)) {
		if strings.HasPrefix(variable, "HOMELABOPS_") || strings.HasPrefix(variable, "AGENT_") {
			fmt.Fprintln(&text, variable)
		}
	}
	return text.String()
}
