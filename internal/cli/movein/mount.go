package movein

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file collects the mounts of all services and containers, together with the facts that decision.go needs to choose how to migrate them.

// mountInfo is a mount of a volume, folder or file, with the results of inspecting its source.
type mountInfo struct {
	compose.Mount
	stack, service string
	path           string // the source on the server, with symbolic links resolved; empty if unknown
	content        content
	role           role
	copyable       bool // the source is relative, and the provider can copy it as configuration files
}

func (u mountInfo) isBind() bool { return u.Kind == compose.BindMount }

func (u mountInfo) isRelative() bool { return u.isBind() && !strings.HasPrefix(u.Source, "/") }

// key returns the key that identifies the mount in the stack's volumes argument.
func (u mountInfo) key() string { return cmp.Or(u.Source, u.service+":"+u.Target) }

// mountedBy describes the service that has the mount, or the container if it is not migrated.
func (u mountInfo) mountedBy() string {
	if u.service == "" {
		return u.stack
	}
	return "service " + u.service + " of stack " + u.stack
}

// inspectMounts returns the bind mounts and volumes of the project's migrated services.
func (p *project) inspectMounts(ctx context.Context, m machine) (all []mountInfo) {
	for _, s := range p.Services {
		if !isMigrated(s) {
			continue
		}

		for _, mount := range slices.Concat(s.Mounts, p.imageVolumes(s)) {
			u := mountInfo{Mount: mount, stack: p.stack, service: s.Name}
			switch mount.Kind {
			case compose.BindMount:
				all = append(all, p.inspectBindMount(u, s, m))
			case compose.VolumeMount, compose.ExternalMount:
				all = append(all, p.inspectVolume(ctx, u, s))
			case compose.DockerMount, compose.OtherMount:
			}
		}
	}
	return all
}

// mountsOfOtherContainers returns the mounts of the containers that are not migrated, because they may share folders with those that are.
func mountsOfOtherContainers(projects []*project, m machine) (all []mountInfo) {
	for _, c := range m.containers {
		isItsProject := func(p *project) bool { return p.input.Name == c.label("project") && len(p.Services) > 0 }
		if slices.ContainsFunc(projects, isItsProject) || compose.IncompatibilityOf(c.Config.Image).IsNeedless {
			continue
		}

		for _, mount := range c.Mounts {
			if mount.Source != "" {
				u := mountInfo{stack: c.owner() + " in Docker", path: realPath(mount.Source), role: clues{source: mount.Source}.role()}
				u.Mount = compose.Mount{Source: mount.Source, ReadOnly: !mount.RW}
				all = append(all, u)
			}
		}
	}
	return all
}

// imageVolumes returns the anonymous volumes that the service's container has but the Compose files don't declare, such as those from a VOLUME
// instruction in the image.
func (p *project) imageVolumes(s compose.InspectedService) (all []compose.Mount) {
	for _, m := range p.containerOf(s.Name).Mounts {
		if m.Type == "volume" && p.isUndeclared(s, m) {
			all = append(all, compose.Mount{Kind: compose.VolumeMount, Target: m.Destination})
		}
	}
	slices.SortFunc(all, func(a, b compose.Mount) int { return strings.Compare(a.Target, b.Target) })
	return all
}

// isUndeclared reports whether a container's mount is missing from the service's Compose files, both directly and through volumes_from.
func (p *project) isUndeclared(s compose.InspectedService, m dockerMount) bool {
	isDeclared := slices.ContainsFunc(s.Mounts, func(written compose.Mount) bool { return written.Target == m.Destination })
	isBorrowed := slices.ContainsFunc(s.VolumesFrom, func(other string) bool { return p.containerOf(other).sourceOf(m.Destination) == m.Source })
	return !isDeclared && !isBorrowed
}

// inspectVolume fills in the path and content of a Docker volume. The path of an anonymous volume is known only if the service has a single replica
// with a container.
func (p *project) inspectVolume(ctx context.Context, u mountInfo, s compose.InspectedService) mountInfo {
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

// inspectBindMount fills in the path, content and role of a bind mount, and whether it is copyable.
func (p *project) inspectBindMount(u mountInfo, s compose.InspectedService, m machine) mountInfo {
	source := absolute(p.folder(), u.Source)
	rest, isInHome := strings.CutPrefix(u.Source, "~")
	if isInHome {
		source = cmp.Or(p.containerOf(s.Name).sourceOf(u.Target), filepath.Join(m.user.HomeDir, rest))
	}

	u.path = realPath(source)
	u.content = contentOf(u.path)
	isAllowed := within(u.path, realPath(p.folder())) || within(u.path, m.root)
	u.copyable = u.isRelative() && !isInHome && isAllowed && isCopyable(u.path)

	known := clues{source: source, target: u.Target, image: s.Image, folder: p.folder(), names: []string{p.input.Name, s.Name}}
	known.hasDatabase = u.content == nonEmpty && !u.ReadOnly && hasDatabase(u.path, 2)
	u.role = known.role()
	return u
}
