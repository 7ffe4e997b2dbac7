package container

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file determines the user and the groups that a container's main process runs as.

// ConfiguredUser returns the user that the spec configures, in the numeric form "UID" or "UID:GID". It returns "" if the spec keeps the image's user.
func (s *Setup) ConfiguredUser(spec renderer.Spec) string {
	if s == nil || s.namedAccount == nil {
		return spec.Container.User
	}
	return fmt.Sprintf("%d:%d", s.namedAccount.UID, s.namedAccount.GID)
}

// User returns the UID and GID that the software probably runs as. It takes the variables PUID and PGID into account, because many images start as root
// and then switch to these IDs.
func (s *Setup) User(spec renderer.Spec) (uid, gid int) {
	if s == nil {
		return 0, 0
	}
	user, group, _ := strings.Cut(s.ConfiguredUser(spec), ":")
	if uid, set := launcher.ParseID(cmp.Or(user, spec.Config["environment.PUID"])); set {
		gid, _ = launcher.ParseID(cmp.Or(group, spec.Config["environment.PGID"]))
		return uid, gid
	}
	return s.imageProcess.user.UID, s.imageProcess.user.GID
}

// launcherUser returns the user that the launcher switches to, as "USER" or "USER:GROUP", by name or ID. It returns "" if that depends on
// the image's user and the image's user is unknown.
func (s *Setup) launcherUser(spec renderer.Spec) string {
	c := spec.Container
	if c.NamesUser() || (c.User != "" && s.App.IsService()) {
		return c.User // the launcher looks up this user in the container
	}

	// Otherwise use the numeric IDs that Incus would use: those of the spec or of a profile, or else those of the image.
	id := func(key string) string { return cmp.Or(c.Config()[key], configValue(s.Site, spec, key)) }
	uid, gid := id("oci.uid"), id("oci.gid")
	if !s.imageProcess.isComplete && (uid == "" || gid == "") {
		return ""
	}
	return cmp.Or(uid, strconv.Itoa(s.imageProcess.user.UID)) + ":" + cmp.Or(gid, strconv.Itoa(s.imageProcess.user.GID))
}

// supplementaryGroups returns the IDs of the supplementary groups that the image assigns to the user of the main process. The groups are known
// for the image's own user and for a user that is configured by name, but not for a numeric one.
func (s *Setup) supplementaryGroups(spec renderer.Spec) (all []string) {
	account := cmp.Or(s.namedAccount, &launcher.Account{})
	if spec.Container.User == "" && configValue(s.Site, spec, "oci.uid") == "" {
		account = &s.imageProcess.user
	}
	for _, id := range account.Groups {
		if id != account.GID {
			all = append(all, strconv.Itoa(id))
		}
	}
	return all
}

// GiveSecrets makes the user of a new container the owner of the secret files, and of the files marked ForUser, unless they already have an owner other
// than root. It only sets the UID in the elements of files, which the caller writes afterwards.
func (s *Setup) GiveSecrets(ctx context.Context, server Incus, instance string, files []renderer.File) error {
	needsOwner := func(f renderer.File) bool { return (renderer.IsUserSecret(f) || f.ForUser) && f.UID == 0 }
	if s == nil || !slices.ContainsFunc(files, needsOwner) {
		return nil
	}

	raw, _, err := server.GetInstance(ctx, instance)
	if err != nil {
		return fmt.Errorf("could not find out which user instance %s runs as: %w", instance, err)
	}
	for n := range files {
		if needsOwner(files[n]) {
			files[n].UID, _ = launcher.ParseID(raw.Config["oci.uid"])
		}
	}
	return nil
}
