package movein

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

const guide = app.Manual + "guides/move-from-docker.md"

// resource is the homelabops_stack for a project.
type resource struct {
	comments
	project *project
	input   compose.Input
	imports map[string]string // import_from, by the key in volumes
	changes object            // a further Compose file
	loaded  compose.Project   // empty if the provider refuses it

	explained app.Warnings // the provider's notes for which it has a comment with the reason
}

// newResource chooses the arguments. uses has those of all projects.
func newResource(p *project, uses []use, m machine) *resource {
	r := &resource{project: p, input: p.input, imports: map[string]string{}, changes: object{}}
	r.input.Name = p.stack
	r.input.Root = m.root
	r.input.Overrides = map[string]compose.Override{}

	if p.stack != p.input.Name && p.UsesName {
		r.refusef("${COMPOSE_PROJECT_NAME} would change from %s to %s. Write %[1]s in its place, and run this command again.", p.input.Name, p.stack)
	} else if p.stack != p.input.Name {
		r.notef("In Docker, the project is %s. Names such as that of its network %[1]s_default now begin with %s.", p.input.Name, p.stack)
	}
	if m.dockerError == nil && len(p.containers) == 0 {
		r.todof("Docker has no container from this file, so anonymous volumes are not imported. If you don't use the project, remove it here.")
	}

	for _, s := range p.Services {
		if moves(s) {
			r.addService(s, m)
			r.checkUnwritten(s)
		} else {
			r.leaveOut(s)
		}
	}
	for _, u := range uses {
		if u.stack == p.stack {
			r.addData(u, fateOf(u, uses))
		}
	}
	return r
}

// isNeedless reports whether the project only manages Docker.
func (r *resource) isNeedless() bool {
	isKept := func(s compose.InspectedService) bool { return !r.input.Overrides[s.Name].Skip }
	return len(r.project.Services) > 0 && !slices.ContainsFunc(r.project.Services, isKept)
}

func (r *resource) leaveOut(s compose.InspectedService) {
	var written []string
	for _, m := range s.Mounts {
		if !m.ReadOnly && m.Kind != compose.DockerMount {
			written = append(written, cmp.Or(m.Source, m.Target))
		}
	}
	subject := "Service " + s.Name + " is left out"
	if len(written) > 0 {
		subject += " with its data (" + strings.Join(written, ", ") + ")"
	}

	switch misfit := compose.IncompatibilityOf(s.Image); {
	case misfit.IsNeedless:
		r.input.Overrides[s.Name] = compose.Override{Skip: true}
		r.notef("%s, because it %s. Instead, %s.", subject, misfit.Does, misfit.Instead)
	case len(s.NeedsProfile) > 0:
		r.todof("%s. If you use it, add %s to COMPOSE_PROFILES in .env, and run this command again.", subject, s.NeedsProfile[0])
	default:
		r.notef("%s, because it has no replicas.", subject)
	}
}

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
	if s.Builds && !strings.Contains(s.Image, "/") {
		o.Image = compose.ExampleImage(r.input.Name, s.Name)
		r.refusef("service %s has build, and the provider builds no images. %s", s.Name, compose.BuildAdvice(r.input, s.Name, s.Image))
	}
	if s.GPU != compose.NoGPU {
		o.HasGPU = true
		r.todof("Service %s gets the server's GPU. For one of NVIDIA, the server needs its driver and its container toolkit.", s.Name)
	}
	if o.Skip || o.HasGPU || o.Image != "" || len(o.Ignore) > 0 {
		r.input.Overrides[s.Name] = o
	}

	if s.NeedsCard {
		r.input.HostNetwork.Parent = m.card
		r.todof("Service %s gets an address of its own on your home network. Check that %s is the server's network card.", s.Name, m.card)
	}
	keepsData := slices.ContainsFunc(s.Mounts, func(m compose.Mount) bool { return !m.ReadOnly && compose.MayBeData(m.Target) })
	if compose.IsDatabaseImage(s.Image) && !keepsData && r.project.containerOf(s.Name).ID == "" {
		r.todof("Service %s starts empty, because its data is in an anonymous volume. Unless it is a cache, see %s#find-the-data", s.Name, guide)
	}
}
