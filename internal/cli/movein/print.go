package movein

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
)

// This file renders the generated configuration as the text of main.tf. Each Compose project becomes a resource, with comments for the user: refusals
// (why the project can't be deployed), TODOs and notes. project.Exposed holds the variables that look like secrets and are used in a mount path.

const introduction = `# Read the comments, stop the projects with "docker compose stop", and run "terraform init" and "terraform apply".
# The apply copies what import_from and adopt_folders name into volumes. The sources stay as they are, and get no new data.
# See ` + guideURL + "\n"

const requiredProviders = `
terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}
`

// String returns the content of main.tf.
func (c *configuration) String() string {
	parts := []string{introduction + c.lines() + requiredProviders, backupResource}
	if c.hasSocket() {
		parts = append(parts, socketResource)
	}
	for _, r := range c.resources {
		parts = append(parts, r.String())
	}

	var out strings.Builder
	secrets := c.secretMasker()
	for line := range strings.Lines(strings.Join(parts, "\n")) {
		if strings.HasPrefix(line, "#") {
			line = secrets.Replace(line)
		}
		out.WriteString(line)
	}
	return out.String()
}

// secretMasker returns a replacer that turns the secrets in mount paths back into their variable references. It covers all projects, because a
// comment on one stack may mention a path of another.
func (c *configuration) secretMasker() *strings.Replacer {
	var pairs []string
	for _, r := range c.resources {
		for name, value := range r.project.Exposed {
			pairs = append(pairs, value, "${"+name+"}")
		}
	}
	return strings.NewReplacer(pairs...)
}

// summary returns the line with totals that is printed after the configuration.
func (c *configuration) summary() string {
	var stacks, refused int
	todos := len(c.todos) + strings.Count(backupResource, "TODO:")
	for _, r := range c.resources {
		todos += len(r.todos)
		if len(r.refusals) > 0 {
			refused++
		} else if !r.skipsAllServices() {
			stacks++
		}
	}
	return fmt.Sprintf("Projects: %d. Stacks: %d. Marked REFUSED: %d. Comments with TODO: %d.", len(c.resources), stacks, refused, todos)
}

// String returns the resource block with its comments. A resource with refusals is commented out, so that the others can still be applied. The block is
// omitted if the project only manages Docker, could not be read, or has a secret in a mount path.
func (r *resource) String() string {
	head := commentOut("--- "+r.input.Files[0]) + r.lines()
	switch {
	case r.skipsAllServices(), len(r.project.Services) == 0, len(r.project.Exposed) > 0:
		return head
	case len(r.refusals) > 0:
		return head + commentOut(r.block())
	}
	return head + r.block()
}

// argumentGroups gives the order of the arguments in a resource block. Groups are separated by a blank line.
var argumentGroups = [][]string{
	{"name", "files", "env_files", "variables"}, {"contents"}, {"adopt_folders", "volumes"},
	{"docker_socket", "share_secret_labels", "host_network", "overrides"}, {"backup"},
}

func (r *resource) block() string {
	arguments := r.arguments()
	var body []string
	for _, names := range argumentGroups {
		var lines []string
		for _, name := range names {
			if value, isSet := arguments[name]; isSet {
				lines = append(lines, name+" = "+expression(value))
			}
		}
		if len(lines) > 0 {
			body = append(body, strings.Join(lines, "\n"))
		}
	}
	return string(hclwrite.Format(fmt.Appendf(nil, "resource \"homelabops_stack\" %q {\n%s\n}\n", r.input.Name, strings.Join(body, "\n\n"))))
}

// arguments returns the arguments of the resource block by name.
func (r *resource) arguments() object {
	in := r.input
	all := object{"name": in.Name, "files": r.localFiles(in.Files), "backup": r.backupArgument()}
	if len(in.EnvFiles) > 0 {
		all["env_files"] = r.localFiles(in.EnvFiles)
	}
	if len(r.composeOverride) > 0 {
		all["contents"] = []any{asYAML(r.composeOverride)}
	}
	if len(in.AdoptFolders) > 0 {
		all["adopt_folders"] = listOf(in.AdoptFolders)
	}
	if in.DockerSocket != "" {
		all["docker_socket"] = reference("homelabops_docker_socket.home.id")
	}
	if in.SharesSecretLabels {
		all["share_secret_labels"] = true
	}
	if in.HostNetwork.Parent != "" {
		all["host_network"] = object{"parent": in.HostNetwork.Parent}
	}

	for name, value := range in.Variables {
		all.child("variables")[name] = value
	}
	for key, source := range r.importFrom {
		all.child("volumes")[key] = object{"import_from": source}
	}
	for name, o := range in.Overrides {
		override := all.child("overrides").child(name)
		if o.Skip {
			override["skip"] = true
		}
		if o.Image != "" {
			override["image"] = o.Image
		}
		if len(o.Ignore) > 0 {
			override["ignore"] = listOf(o.Ignore)
		}
	}
	r.addGPUs(all)
	return all
}

// addGPUs adds a GPU device, and its instance configuration, to the overrides of each service that needs one.
func (r *resource) addGPUs(arguments object) {
	for _, s := range r.project.Services {
		if !r.input.Overrides[s.Name].HasGPU {
			continue
		}
		override := arguments.child("overrides").child(s.Name)
		override.child("devices")["gpu"] = object{"type": "gpu", "mode": "0666"}
		for key, value := range s.GPU.Config() {
			override.child("config")[key] = value
		}
	}
}

// localFiles returns the paths of files as values: relative to path.module if they are below the configuration's folder, and absolute otherwise.
func (r *resource) localFiles(files []string) (all []any) {
	for _, file := range files {
		if relative, err := filepath.Rel(r.input.Root, file); err == nil && filepath.IsLocal(relative) {
			all = append(all, modulePath(filepath.ToSlash(relative)))
		} else {
			all = append(all, filepath.ToSlash(file))
		}
	}
	return all
}
