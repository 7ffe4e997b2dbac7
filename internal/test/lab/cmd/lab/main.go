//go:build linux

// Command lab manages the private Incus server and cluster for tests, benchmarks and the demo.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

const usage = `usage: lab up        start the server, or restart it after a crash
       lab down      stop and delete it (-force: even if tests are using it)
       lab status    show its status; fail if it isn't running
       lab env       print environment variables for the incus CLI and the provider
       lab image     list images; "lab image NAME ..." imports images, "lab image build" builds most, or those that match $HOMELABOPS_IMAGES
       lab image official  build all container images, including those that take minutes
       lab registry ADDRESS [USER:PASSWORD]  serve test images as a container registry, under their official names
       lab public-registry ADDRESS FILE      the same with TLS; writes the certificate to FILE
       lab cluster ...  manage the cluster; "lab cluster" lists its commands

The state directory is ` + "$" + lab.EnvState + `. Defaults to /var/tmp/homelabops-lab.
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		fmt.Fprintf(os.Stderr, "lab: %v\n", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, arguments []string) error {
	if len(arguments) == 0 {
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
	}
	dir := lab.StateDir()
	verb, arguments := arguments[0], arguments[1:]
	if verb == "cluster" {
		return cluster(ctx, arguments)
	}
	flags := flag.NewFlagSet("lab "+verb, flag.ExitOnError)
	flags.Usage = func() { fmt.Fprint(os.Stderr, usage) }
	force := flags.Bool("force", false, "delete the lab even if tests are using it")
	if err := flags.Parse(arguments); err != nil {
		return err
	}
	switch verb {
	case "up":
		return up(ctx, dir)
	case "down":
		return lab.Down(ctx, dir, *force)
	case "status":
		return status(dir)
	case "env":
		return environment(dir)
	case "image":
		return images(ctx, dir, flags.Args())
	case "public-registry":
		return officialImages().ServePublic(flags.Arg(0), flags.Arg(1))
	case "registry":
		return serveRegistry(flags.Arg(0), flags.Arg(1))
	default:
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
		return nil
	}
}

func up(ctx context.Context, dir string) error {
	start := time.Now()
	if _, err := lab.Up(ctx, dir, os.Stderr); err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "lab: server running in %s (%.1f s)\n", dir, time.Since(start).Seconds())
	return nil
}

func status(dir string) error {
	up, err := lab.Open(dir)
	if err != nil {
		return err
	}
	record := up.Record()
	fmt.Printf(`state directory   %s
daemon            pid %d, Incus %s, log %s
socket            %s
HTTPS             %s
pool              %s (%s)
network           %s (%s), forwards %s
`, up.Dir(), up.Server().Pid(), record.IncusVersion, up.Server().Log, up.Socket(), up.Address(), up.Pool(), record.PoolDriver,
		up.Network(), record.Subnet.Bridge(), record.Subnet.Forwards())
	return nil
}

func environment(dir string) error {
	up, err := lab.Open(dir)
	if err != nil {
		return err
	}
	printEnvironment([]variable{
		{"INCUS_DIR", up.Server().Dir},
		{"INCUS_CONF", up.Server().CLI},
		{"HOMELABOPS_ADDRESS", up.Address()},
		{"HOMELABOPS_CLIENT_CERTIFICATE", up.ClientCertificatePath()},
		{"HOMELABOPS_CLIENT_KEY", up.ClientKeyPath()},
		{"HOMELABOPS_SERVER_CERTIFICATE", up.ServerCertificatePath()},
	})
	return nil
}

type variable struct{ name, value string }

func printEnvironment(variables []variable) {
	for _, variable := range variables {
		fmt.Printf("export %s=%q\n", variable.name, variable.value)
	}
}
