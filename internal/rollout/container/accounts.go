package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file resolves user and group names by reading /etc/passwd and /etc/group from the image. Incus gives access to the files of an image only through
// an instance, so a temporary instance is created for that.

// accountFiles holds the contents of an image's /etc/passwd and /etc/group. A missing file is empty.
type accountFiles struct{ passwd, group string }

// resolveAccount looks up the user and the groups in the image, if the specs give any of them by name. This happens early because new volumes need the
// numeric IDs, and because an unknown name must fail the apply before any instance is stopped.
func (s *Setup) resolveAccount(ctx context.Context, instances *instance.Client) error {
	c := s.specs[0].Container // all specs have the same user
	groupsAreNumeric := strings.Trim(strings.Join(c.Options.Groups, ""), "0123456789") == ""
	if !c.NamesUser() && groupsAreNumeric {
		return nil
	}

	files, err := readImageAccounts(ctx, instances, s.tempInstanceRequest())
	if err != nil {
		return fmt.Errorf("could not read the files of the image in a temporary instance: %w", err)
	}
	account, err := launcher.FindAccount(cmp.Or(c.User, "0"), c.Options.Groups, files.passwd, files.group)
	if err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	if c.NamesUser() { // otherwise the lookup has only verified that the groups exist
		s.namedAccount = account
	}
	return nil
}

// tempInstanceRequest returns the request that creates the temporary instance. The instance is never started and has only a root disk. It is tagged as a
// candidate (a new instance that is not promoted yet), so that the next apply deletes it if this apply is killed.
func (s *Setup) tempInstanceRequest() incus.InstancesPost {
	spec, want := s.specs[0], s.Plan.Rendered[s.firstTask.Replica.Key]
	tags := app.Tags{
		App: s.App.Name, Type: s.App.Type, Replica: s.firstTask.Replica.Key, Generation: s.firstTask.Generation, Phase: app.Candidate,
		Image: s.Image.Fingerprint, Version: s.Image.Version,
		Spec: want.Cold, InPlace: want.InPlace, // hashes of the settings that need a new instance, and of those that don't
	}
	config := map[string]string{app.KeyRun: s.ApplyID, inventory.BootKey: inventory.NoBoot, "security.protection.delete": "false"}
	maps.Copy(config, tags.Config())
	maps.Copy(config, s.Image.Tags())
	for key, value := range spec.InPlace.Config {
		if app.IsLimit(key) { // a project with limits requires them on every instance
			config[key] = value
		}
	}

	// Disable all devices except the root disk, including those from profiles: a device of type "none" hides a profile's device of the same name.
	devices := expandedDevices(s.Site, spec)
	for name, device := range devices {
		if device["type"] != "disk" || device["path"] != "/" {
			devices[name] = map[string]string{"type": "none"}
		}
	}

	applyIDSuffix := strings.ToLower(s.ApplyID[max(0, len(s.ApplyID)-6):])
	return incus.InstancesPost{
		Name: tags.App + "-read-" + applyIDSuffix, Type: "container",
		Source:      incus.InstanceSource{Type: "image", Fingerprint: tags.Image},
		InstancePut: incus.InstancePut{Config: config, Devices: devices, Profiles: spec.Profiles},
	}
}

// readImageAccounts creates the temporary instance, reads its account files, and deletes the instance again, even after an error or a cancellation.
func readImageAccounts(ctx context.Context, instances *instance.Client, post incus.InstancesPost) (found accountFiles, err error) {
	const anyNode = ""
	creation, err := instances.Create(ctx, anyNode, post, instances.Clock.Now().Add(retry.OperationTimeout))
	if err == nil {
		err = retry.WhileTemporary(ctx, instances.Clock, func() (err error) {
			found, err = readAccountFiles(ctx, instances, post.Name)
			return err
		})
	}
	if errors.Is(err, inventory.ErrExists) {
		return found, err // the name belongs to another instance, which must not be deleted
	}

	// A creation that was interrupted may still be running on the server, so wait for its outcome before deleting the instance.
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), retry.DeleteTimeout)
	defer stop()
	return found, errors.Join(err, instances.Await(ctx, post.Name, creation), instances.Discard(ctx, post.Name))
}

func readAccountFiles(ctx context.Context, instances *instance.Client, name string) (accountFiles, error) {
	files, err := instances.Incus.OpenInstanceFiles(ctx, name)
	if err != nil {
		return accountFiles{}, err
	}
	defer files.Close()

	var found accountFiles
	for path, into := range map[string]*string{"/etc/passwd": &found.passwd, "/etc/group": &found.group} {
		*into, err = files.Read(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return found, fmt.Errorf("could not read %s: %w", path, err)
		}
	}
	return found, nil
}
