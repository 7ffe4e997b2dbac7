package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file tells the user how to build and push an image, for services with the key build. The provider builds no images itself: backups don't
// contain images, so a Dockerfile that no longer builds would prevent restoring a lost server.

// ExampleImage returns the example name that BuildAdvice uses for the image of a service.
func ExampleImage(stack, service string) string {
	return "registry.example.net/" + AppName(stack, service) + ":1"
}

// BuildAdvice returns instructions for building a service's image and pushing it to a registry. The commands are indented, and are meant to be run in
// the folder of the Terraform configuration. image is the image name in the Compose files, or "" if they have none.
func BuildAdvice(in Input, service, image string) string {
	files, err := newSource(in)
	if err != nil {
		return "" // Load reports this error
	}

	build := []string{"docker", "compose", "--project-name", in.Name}
	isInline := func(name string) bool { return slices.Contains(files.inlineNames, name) } // an entry of Input.Contents has no file that Docker could read
	for _, file := range slices.DeleteFunc(slices.Clone(in.Files), isInline) {
		build = append(build, "--file", files.displayPath(absPath(files.terraformRoot, file)))
	}
	for _, file := range in.EnvFiles {
		build = append(build, "--env-file", files.displayPath(absPath(files.terraformRoot, file)))
	}

	// If the files name no image, Compose names the built one PROJECT-SERVICE.
	pushed := ExampleImage(in.Name, service)
	return strings.Join([]string{
		"Build it and push it, with your registry in place of registry.example.net:",
		"  " + shellquote.Join(append(build, "build", service)...),
		"  " + shellquote.Join("docker", "tag", cmp.Or(image, strings.ToLower(in.Name+"-"+service)), pushed),
		"  " + shellquote.Join("docker", "push", pushed),
		"Then name it in the stack. " + app.ManualURL + "guides/own-images.md has a registry for a home:",
		fmt.Sprintf("  overrides = { %q = { image = %q } }", service, pushed),
	}, "\n")
}
