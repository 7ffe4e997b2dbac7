// Command terraform-provider-homelabops is a Terraform provider for running applications on Incus. If a user starts it, it is the command homelabops.
package main

import (
	"flag"
	"log"
	"os"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
)

// version is set by the release build.
var version = "dev"

func main() {
	if !startedAsProvider() {
		os.Exit(cli.Main(version))
	}

	debug := flag.Bool("debug", false, "run the provider with support for debuggers such as Delve")
	flag.Parse()
	options := provider.Options{Version: version, Registries: registry.Network(), Manifests: registry.DefaultCache()}
	options.Configuration = "." // Terraform starts providers there
	if err := provider.Serve(options, *debug); err != nil {
		log.Fatal(err)
	}
}

// startedAsProvider reports whether Terraform or a debugger has started this process.
func startedAsProvider() bool {
	if len(os.Args) == 1 {
		return os.Getenv("TF_PLUGIN_MAGIC_COOKIE") != ""
	}
	name, _, _ := strings.Cut(os.Args[1], "=")
	return name == "-debug" || name == "--debug"
}
