package container

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// DockerEnv is the empty file that Docker creates in every container. Software checks for it to detect that it runs in a container, and some software
// then keeps its data in a different folder.
const DockerEnv = "/.dockerenv"

// generalTypes are the App types that run arbitrary software. The other types configure the data folder of their software explicitly.
var generalTypes = []string{"generic-stateful", "generic-stateless", "web-app", "instance"}

// addsDockerEnv reports whether the provider creates DockerEnv in the new containers of an App. Agents, the provider's own containers for tasks such as
// backups, don't get it.
func addsDockerEnv(a renderer.App) bool {
	userProvidesFile := slices.ContainsFunc(a.Files, func(f renderer.File) bool { return f.Path == DockerEnv })
	return slices.Contains(generalTypes, a.Type) && !app.IsAgent(a.Config) && !userProvidesFile
}

// LackingDockerEnv returns the names of the instances that don't have DockerEnv, and that the plan replaces with instances that do.
func LackingDockerEnv(a renderer.App, p plan.Plan, seen inventory.App) (names []string) {
	for _, t := range p.Tasks {
		replica := seen.Replicas[t.Replica.Key]
		if t.Action != plan.Replace || replica == nil || replica.Active == nil {
			continue
		}
		// An instance that was created with the file has the tag app.KeyDockerEnv.
		if old := replica.Active; addsDockerEnv(a) && old.IsContainerImage() && old.Config[app.KeyDockerEnv] == "" {
			names = append(names, old.Name)
		}
	}
	return names
}

// DockerEnvWarnings warns that the replacements of the named instances may look for their data in another folder. The names come from LackingDockerEnv.
func DockerEnvWarnings(names []string) []inventory.Problem {
	if len(names) == 0 {
		return nil
	}
	return []inventory.Problem{inventory.Warning("Software may look for its data elsewhere", "the successors of %s get the file %s, as in Docker. "+
		"Some software then uses the data folder that its documentation names, instead of a home folder. "+
		"Before the apply, check that this folder is mounted and has the data. If the data is elsewhere, "+
		"copy it with `incus exec %s -- cp -a FOLDER/. DATA_FOLDER/`: the apply deletes all that is outside the mounts",
		inventory.Joined(names), DockerEnv, names[0])}
}
