package movein

import (
	"cmp"
	"context"
	"os"
	"os/user"
	"strings"
)

// machine is the computer that runs the command.
type machine struct {
	root        string    // the folder of the configuration
	user        user.User // who has started the projects
	card        string    // the network card with the default route
	containers  []container
	dockerError error
}

func thisMachine(ctx context.Context, root string) machine {
	m := machine{root: realPath(root), user: caller(), card: defaultCard()}
	m.containers, m.dockerError = listContainers(ctx)
	return m
}

func caller() user.User {
	if found, err := user.Lookup(os.Getenv("SUDO_USER")); err == nil {
		return *found
	}
	home, _ := os.UserHomeDir() // it is empty without the variable HOME
	return user.User{Username: cmp.Or(os.Getenv("USER"), "root"), HomeDir: cmp.Or(home, "/root")}
}

func defaultCard() string {
	routes, _ := os.ReadFile("/proc/net/route") // only Linux has it
	for line := range strings.Lines(string(routes)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[1] == "00000000" {
			return fields[0]
		}
	}
	return "eth0"
}
