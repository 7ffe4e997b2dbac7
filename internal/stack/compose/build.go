package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// The provider builds no images. A backup has none, so a Dockerfile that no longer builds would block the restore of a lost server.

// ExampleImage returns the name that BuildAdvice gives the image of a service.
func ExampleImage(stack, service string) string {
	return "registry.example.net/" + AppName(stack, service) + ":1"
}

// BuildAdvice returns the commands that bring the image of a service into a registry, for the folder of the configuration. They are indented.
// image is the name that the files give it; empty for none.
func BuildAdvice(in Input, service, image string) string {
	files, err := newSource(in)
	if err != nil {
		return "" // Load reports it
	}

	build := []string{"docker", "compose", "--project-name", in.Name}
	for _, file := range slices.DeleteFunc(slices.Clone(in.Files), func(name string) bool { return slices.Contains(files.given, name) }) {
		build = append(build, "--file", files.shown(under(files.root, file)))
	}
	for _, file := range in.EnvFiles {
		build = append(build, "--env-file", files.shown(under(files.root, file)))
	}

	pushed := ExampleImage(in.Name, service)
	return strings.Join([]string{
		"Build it and push it, with your registry in place of registry.example.net:",
		"  " + shellquote.Join(append(build, "build", service)...),
		"  " + shellquote.Join("docker", "tag", cmp.Or(image, strings.ToLower(in.Name+"-"+service)), pushed),
		"  " + shellquote.Join("docker", "push", pushed),
		"Then name it in the stack. " + app.Manual + "guides/own-images.md has a registry for a home:",
		fmt.Sprintf("  overrides = { %q = { image = %q } }", service, pushed),
	}, "\n")
}
