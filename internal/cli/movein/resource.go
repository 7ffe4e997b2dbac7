package movein

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file builds the stack resource for one project, and handles the settings of its services. data.go handles the mounts.

const guideURL = app.ManualURL + "guides/move-from-docker.md"

// resource is the homelabops_stack resource that is generated for a project.
type resource struct {
	comments        // written into the generated file: refusef adds a reason why the resource can't be applied, todof a task, and notef a remark
	project         *project
	input           compose.Input     // the resource's arguments, in the form that the Compose loader takes
	importFrom      map[string]string // the import_from values, by their key in the volumes argument
	composeOverride object            // an additional Compose file that overrides the project's files
	loaded          compose.Project   // the result of validate; zero if the provider rejects the project
	backupScope     app.Scope         // the folders that the backup includes and excludes

	explainedWarnings app.Warnings // provider warnings to omit, because a more specific comment covers them
}

// newResource chooses the resource's arguments for a project. allMounts holds the mounts of all projects and containers.
func newResource(p *project, allMounts []mountInfo, m machine) *resource {
	r := &resource{project: p, input: p.input, importFrom: map[string]string{}, composeOverride: object{}}
	r.input.Name = p.stackName
	r.input.Root = m.configFolder
	r.input.Overrides = map[string]compose.Override{}

	isRenamed := p.stackName != p.input.Name // p.input.Name is the project's name in Docker
	if isRenamed && p.UsesName {
		r.refusef("${COMPOSE_PROJECT_NAME} would change from %s to %s. Write %[1]s in its place, and run this command again.", p.input.Name, p.stackName)
	} else if isRenamed {
		r.notef("In Docker, the project is %s. Names such as that of its network %[1]s_default now begin with %s.", p.input.Name, p.stackName)
	}
	if couldAskDocker := m.dockerError == nil; couldAskDocker && len(p.containers) == 0 {
		r.todof("Docker has no container from this file, so anonymous volumes are not imported. If you don't use the project, remove it here.")
	}

	for _, s := range p.Services {
		if isMigrated(s) {
			r.addService(s, m)
			r.checkUndeclaredMounts(s)
		} else {
			r.leaveOut(s)
		}
	}
	for _, mnt := range allMounts {
		if mnt.stack == p.stackName {
			r.addMount(mnt, decide(mnt, allMounts))
		}
	}
	return r
}

// skipsAllServices reports whether all services of the project are skipped, as in a project that only manages Docker.
func (r *resource) skipsAllServices() bool {
	isKept := func(s compose.InspectedService) bool { return !r.input.Overrides[s.Name].Skip }
	return len(r.project.Services) > 0 && !slices.ContainsFunc(r.project.Services, isKept) && r.composeOverride["jobs"] == nil
}

// leaveOut adds a comment that explains why a service is not migrated, and which data it leaves behind.
func (r *resource) leaveOut(s compose.InspectedService) {
	var writableMounts []string
	for _, m := range s.Mounts {
		if !m.ReadOnly && m.Kind != compose.DockerMount {
			writableMounts = append(writableMounts, cmp.Or(m.Source, m.Target))
		}
	}
	subject := "Service " + s.Name + " is left out"
	if len(writableMounts) > 0 {
		subject += " with its data (" + strings.Join(writableMounts, ", ") + ")"
	}

	switch incompatibility := compose.IncompatibilityOf(s.Image); {
	case incompatibility.IsNeedless: // the software only manages Docker itself
		r.input.Overrides[s.Name] = compose.Override{Skip: true}
		r.notef("%s, because it %s. Instead, %s.", subject, incompatibility.Activity, incompatibility.Instead)
	case len(s.NeedsProfile) > 0:
		r.todof("%s. If you use it, add %s to COMPOSE_PROFILES in .env, and run this command again.", subject, s.NeedsProfile[0])
	default:
		r.notef("%s, because it has no replicas.", subject)
	}
}

// addService adds the overrides and comments that a service needs on Incus: for Docker's socket, image builds, GPUs and host networking.
func (r *resource) addService(s compose.InspectedService, m machine) {
	var o compose.Override
	r.connectDocker(s, &o)
	for _, mount := range s.Mounts {
		if mount.Kind == compose.DockerMount && !compose.IsDockerSocket(mount.Source) {
			o.Ignore = append(o.Ignore, mount.Target)
			r.todof("Service %s runs without Docker's %s, and loses the features that need it.", s.Name, mount.Source)
		}
		if mount.Kind == compose.OtherMount {
			r.notef("Volume %s has a driver or options, so its data stays where it is, outside restore points.", mount.Source)
		}
	}

	// An image name without a registry or an account is taken to exist only in the local Docker.
	if s.Builds && !strings.Contains(s.Image, "/") {
		o.Image = compose.ExampleImage(r.input.Name, s.Name)
		r.refusef("service %s has build, and the provider builds no images. %s", s.Name, compose.BuildAdvice(r.input, s.Name, s.Image))
	}
	if s.GPU != compose.NoGPU {
		o.HasGPU = true
		r.todof("Service %s gets the server's GPU. For one of NVIDIA, the server needs its driver and its container toolkit.", s.Name)
	}

	needsOverride := o.Skip || o.HasGPU || o.Image != "" || len(o.Ignore) > 0
	if needsOverride {
		r.input.Overrides[s.Name] = o
	}

	if s.UsesHostNetwork {
		r.input.HostNetwork.Parent = m.networkInterface
		r.todof("Service %s gets an address of its own on your home network. Check that %s is the server's network card.", s.Name, m.networkInterface)
	}

	keepsData := slices.ContainsFunc(s.Mounts, func(m compose.Mount) bool { return !m.ReadOnly && compose.MayBeData(m.Target) })
	// An anonymous volume can only be imported through its container.
	if compose.IsDatabaseImage(s.Image) && !keepsData && r.project.containerOf(s.Name).ID == "" {
		r.todof("Service %s starts empty, because its data is in an anonymous volume. Unless it is a cache, see %s#find-the-data", s.Name, guideURL)
	}
}
