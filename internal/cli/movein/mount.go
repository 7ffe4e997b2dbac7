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
	stack, service string  // for a container that is not migrated, stack describes the container and service is empty
	serverPath     string  // the source on the server, with symbolic links resolved; empty if unknown
	content        content // what exists at serverPath, such as an empty folder
	role           role    // the guessed purpose of the folder
	isCopyable     bool    // the source is relative, and the provider can copy it as configuration files
	isDatabase     bool    // the service is a well-known database server
}

func (mnt mountInfo) isBind() bool { return mnt.Kind == compose.BindMount }

func (mnt mountInfo) isRelative() bool { return mnt.isBind() && !strings.HasPrefix(mnt.Source, "/") }

// volumeKey returns the key that identifies the mount in the stack's volumes argument.
func (mnt mountInfo) volumeKey() string { return cmp.Or(mnt.Source, mnt.service+":"+mnt.Target) }

// mountedBy describes the service that has the mount, or the container if it is not migrated.
func (mnt mountInfo) mountedBy() string {
	if mnt.service == "" {
		return mnt.stack
	}
	return "service " + mnt.service + " of stack " + mnt.stack
}

// inspectMounts returns the bind mounts and volumes of the project's migrated services.
func (p *project) inspectMounts(ctx context.Context, m machine) (all []mountInfo) {
	for _, s := range p.Services {
		if !isMigrated(s) {
			continue
		}

		for _, mount := range slices.Concat(s.Mounts, p.imageVolumes(s)) {
			mnt := mountInfo{Mount: mount, stack: p.stackName, service: s.Name, isDatabase: compose.IsDatabaseImage(s.Image)}
			switch mount.Kind {
			case compose.BindMount:
				all = append(all, p.inspectBindMount(mnt, s, m))
			case compose.VolumeMount, compose.ExternalMount:
				all = append(all, p.inspectVolume(ctx, mnt, s))
			case compose.DockerMount, compose.OtherMount: // Docker's own files, network shares and the like have no data to migrate
			}
		}
	}
	return all
}

// mountsOfOtherContainers returns the mounts of the containers that are not migrated, because they may share folders with those that are.
// It skips the containers whose software only manages Docker, since they are no longer needed afterwards.
func mountsOfOtherContainers(projects []*project, m machine) (all []mountInfo) {
	for _, c := range m.containers {
		// A project with services is migrated, and inspectMounts covers its containers.
		migratesContainer := func(p *project) bool { return p.input.Name == c.label("project") && len(p.Services) > 0 }
		if slices.ContainsFunc(projects, migratesContainer) || compose.IncompatibilityOf(c.Config.Image).IsNeedless {
			continue
		}

		for _, mount := range c.Mounts {
			if mount.Source != "" {
				mnt := mountInfo{stack: c.projectOrName() + " in Docker", serverPath: realPath(mount.Source), role: roleClues{source: mount.Source}.role()}
				mnt.Mount = compose.Mount{Source: mount.Source, ReadOnly: !mount.RW}
				all = append(all, mnt)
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
func (p *project) inspectVolume(ctx context.Context, mnt mountInfo, s compose.InspectedService) mountInfo {
	c := p.containerOf(s.Name)
	switch {
	case mnt.Volume != "": // a named volume
		mnt.serverPath = cmp.Or(c.sourceOf(mnt.Target), compose.DockerFolder(mnt.Volume))
	case s.Replicas == 1:
		mnt.serverPath = c.sourceOf(mnt.Target)
	}
	if mnt.serverPath == "" {
		return mnt
	}

	mnt.serverPath = realPath(mnt.serverPath)
	mnt.content = contentOf(mnt.serverPath)

	// Usually only root can read a volume's folder. Docker can tell whether it is empty, if the container mounts the whole volume.
	dockerShowsAll := c.sourceOf(mnt.Target) != "" && mnt.Subpath == ""
	if mnt.content == unreadableFolder && dockerShowsAll && c.isEmpty(ctx, mnt.Target) {
		mnt.content = emptyFolder
	}
	return mnt
}

// inspectBindMount fills in the path, content and role of a bind mount, and whether it is copyable.
func (p *project) inspectBindMount(mnt mountInfo, s compose.InspectedService, m machine) mountInfo {
	source := absolute(p.folder(), mnt.Source)
	rest, isInHome := strings.CutPrefix(mnt.Source, "~")
	if isInHome { // prefer the path that Docker has resolved for the container to the current user's home
		source = cmp.Or(p.containerOf(s.Name).sourceOf(mnt.Target), filepath.Join(m.user.HomeDir, rest))
	}

	mnt.serverPath = realPath(source)
	mnt.content = contentOf(mnt.serverPath)
	isAllowed := within(mnt.serverPath, realPath(p.folder())) || within(mnt.serverPath, m.configFolder) // the provider reads files only in these folders
	mnt.isCopyable = mnt.isRelative() && !isInHome && isAllowed && isCopyable(mnt.serverPath)

	known := roleClues{source: source, target: mnt.Target, image: s.Image, folder: p.folder(), names: []string{p.input.Name, s.Name}}
	const searchDepth = 2
	known.hasDatabase = mnt.content == nonEmptyFolder && !mnt.ReadOnly && hasDatabase(mnt.serverPath, searchDepth)
	mnt.role = known.role()
	return mnt
}
