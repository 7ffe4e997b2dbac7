// Command terraform-provider-homelabops is a Terraform provider for running applications on Incus.
package main

import (
	"flag"
	"log"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
)

// version is set by the release build.
var version = "dev"

func main() {
	debug := flag.Bool("debug", false, "run the provider with support for debuggers such as Delve")
	flag.Parse()
	options := provider.Options{Version: version, Registries: registry.Network(), Manifests: registry.DefaultCache()}
	options.Configuration = "." // Terraform starts providers there
	if err := provider.Serve(options, *debug); err != nil {
		log.Fatal(err)
	}
}
