package movein

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// use is a mount of a volume, a folder or a file, with what was found out about it.
type use struct {
	compose.Mount
	stack, service string
	path           string // on the server, without links; empty if it is unknown
	content        content
	role           role
	copyable       bool // it is relative, and each plan can read it
}

func (u use) isBind() bool { return u.Kind == compose.BindMount }

func (u use) isRelative() bool { return u.isBind() && !strings.HasPrefix(u.Source, "/") }

// key returns how the argument volumes names it.
func (u use) key() string { return cmp.Or(u.Source, u.service+":"+u.Target) }

// user names the service, or the container that gets no stack.
func (u use) user() string {
	if u.service == "" {
		return u.stack
	}
	return "service " + u.service + " of stack " + u.stack
}

// uses returns those of the services that move.
func (p *project) uses(ctx context.Context, m machine) (all []use) {
	for _, s := range p.Services {
		if !moves(s) {
			continue
		}

		for _, mount := range slices.Concat(s.Mounts, p.imageVolumes(s)) {
			u := use{Mount: mount, stack: p.stack, service: s.Name}
			switch mount.Kind {
			case compose.BindMount:
				all = append(all, p.lookAtFolder(u, s, m))
			case compose.VolumeMount, compose.ExternalMount:
				all = append(all, p.lookAtVolume(ctx, u, s))
			case compose.DockerMount, compose.OtherMount:
			}
		}
	}
	return all
}

// usesOfOthers returns those of the containers that get no stack.
func usesOfOthers(projects []*project, m machine) (all []use) {
	for _, c := range m.containers {
		isItsProject := func(p *project) bool { return p.input.Name == c.label("project") && len(p.Services) > 0 }
		if slices.ContainsFunc(projects, isItsProject) || compose.IncompatibilityOf(c.Config.Image).IsNeedless {
			continue
		}

		for _, mount := range c.Mounts {
			if mount.Source != "" {
				u := use{stack: c.owner() + " in Docker", path: realPath(mount.Source), role: clues{source: mount.Source}.role()}
				u.Mount = compose.Mount{Source: mount.Source, ReadOnly: !mount.RW}
				all = append(all, u)
			}
		}
	}
	return all
}

// imageVolumes returns the anonymous volumes that the files don't name.
func (p *project) imageVolumes(s compose.InspectedService) (all []compose.Mount) {
	for _, m := range p.containerOf(s.Name).Mounts {
		if m.Type == "volume" && p.lacks(s, m) {
			all = append(all, compose.Mount{Kind: compose.VolumeMount, Target: m.Destination})
		}
	}
	slices.SortFunc(all, func(a, b compose.Mount) int { return strings.Compare(a.Target, b.Target) })
	return all
}

// lacks reports whether the files don't give a service one of its mounts.
func (p *project) lacks(s compose.InspectedService, m dockerMount) bool {
	isWritten := slices.ContainsFunc(s.Mounts, func(written compose.Mount) bool { return written.Target == m.Destination })
	isBorrowed := slices.ContainsFunc(s.VolumesFrom, func(other string) bool { return p.containerOf(other).sourceOf(m.Destination) == m.Source })
	return !isWritten && !isBorrowed
}

func (p *project) lookAtVolume(ctx context.Context, u use, s compose.InspectedService) use {
	c := p.containerOf(s.Name)
	switch {
	case u.Volume != "":
		u.path = cmp.Or(c.sourceOf(u.Target), compose.DockerFolder(u.Volume))
	case s.Replicas == 1:
		u.path = c.sourceOf(u.Target)
	}
	if u.path == "" {
		return u
	}

	u.path = realPath(u.path)
	u.content = contentOf(u.path)
	dockerShowsAll := c.sourceOf(u.Target) != "" && u.Subpath == ""
	if u.content == unreadable && dockerShowsAll && c.isEmpty(ctx, u.Target) {
		u.content = empty
	}
	return u
}

func (p *project) lookAtFolder(u use, s compose.InspectedService, m machine) use {
	written := absolute(p.folder(), u.Source)
	rest, isInHome := strings.CutPrefix(u.Source, "~")
	if isInHome {
		written = cmp.Or(p.containerOf(s.Name).sourceOf(u.Target), filepath.Join(m.user.HomeDir, rest))
	}

	u.path = realPath(written)
	u.content = contentOf(u.path)
	isAllowed := within(u.path, realPath(p.folder())) || within(u.path, m.root)
	u.copyable = u.isRelative() && !isInHome && isAllowed && isCopyable(u.path)

	known := clues{source: written, target: u.Target, image: s.Image, folder: p.folder(), names: []string{p.input.Name, s.Name}}
	known.hasDatabase = u.content == filled && !u.ReadOnly && hasDatabase(u.path, 2)
	u.role = known.role()
	return u
}
