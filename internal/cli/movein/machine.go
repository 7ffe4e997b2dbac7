package movein

import (
	"cmp"
	"context"
	"os"
	"os/user"
	"strings"
)

// machine holds facts about the computer that runs the command, which is expected to be the Docker host.
type machine struct {
	configFolder     string    // the folder that will contain main.tf
	envFiles         []string  // the env files that all projects share
	user             user.User // the user who is assumed to have started the projects
	networkInterface string    // the network interface with the default route
	containers       []container
	dockerError      error // why the containers could not be listed, if they couldn't
}

func thisMachine(ctx context.Context, root string, envFiles []string) machine {
	m := machine{configFolder: realPath(root), envFiles: envFiles, user: invokingUser(), networkInterface: defaultInterface()}
	m.containers, m.dockerError = listContainers(ctx)
	return m
}

// invokingUser returns the user who runs the command or, under sudo, the user who ran sudo.
func invokingUser() user.User {
	if found, err := user.Lookup(os.Getenv("SUDO_USER")); err == nil {
		return *found
	}
	home, _ := os.UserHomeDir() // empty if HOME is not set
	return user.User{Username: cmp.Or(os.Getenv("USER"), "root"), HomeDir: cmp.Or(home, "/root")}
}

// defaultInterface returns the network interface with the default route, or "eth0" if that is unknown.
func defaultInterface() string {
	routes, _ := os.ReadFile("/proc/net/route") // exists only on Linux
	for line := range strings.Lines(string(routes)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[1] == "00000000" { // the destination 0.0.0.0
			return fields[0]
		}
	}
	return "eth0"
}
