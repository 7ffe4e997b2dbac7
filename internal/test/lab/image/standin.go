//go:build linux

package image

import (
	"context"
	"embed"
	"fmt"
	"path/filepath"
)

//go:embed standin/main.go standin/agent.go standin/alloy.go
var standinSources embed.FS

// standinFiles are the source files of the command standin, a substitute for software that Debian doesn't have.
var standinFiles = []string{"main.go", "agent.go", "alloy.go"}

func standinSource(name string) []byte {
	content, err := standinSources.ReadFile("standin/" + name)
	if err != nil {
		panic(err) // embedded, so it exists
	}
	return content
}

// addStandin compiles the command standin into the root file system, under the name of the software that it replaces.
func addStandin(ctx context.Context, root, software string) error {
	files := map[string][]byte{}
	for _, name := range standinFiles {
		files[name] = standinSource(name)
	}
	return compile(ctx, files, filepath.Join(root, "usr/local/bin", software))
}

// agent returns the recipe for a release of a test agent, which writes a heartbeat. See standin/agent.go for the behaviours.
func agent(version, behaviour string) Recipe {
	return Recipe{
		Name: "agent", Version: version, Description: "Agent with a heartbeat; behaviour " + behaviour,
		Standin: "agent", StopSignal: "TERM",
		Service: fmt.Sprintf("#!/bin/sh\nexec /usr/local/bin/agent -version %s -behaviour %s\n", version, behaviour),
	}
}

// alloyStandin returns the recipe for a substitute for Grafana Alloy, which Debian doesn't have. It supports health
// checks and reloads, and starts with an empty configuration.
func alloyStandin(version, listen string) Recipe {
	return Recipe{
		Name: "alloy-standin", Version: version, Description: "Substitute for Grafana Alloy that listens on " + listen,
		Standin: "alloy", StopSignal: "TERM",
		Files:   map[string]string{"/etc/alloy/config.alloy": ""},
		Service: fmt.Sprintf("#!/bin/sh\nexec /usr/local/bin/alloy run --server.http.listen-addr=%s /etc/alloy/config.alloy\n", listen),
	}
}
