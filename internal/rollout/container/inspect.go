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

// contents holds the facts that were read from the files of an image.
type contents struct{ passwd, group string }

// inspect looks into the image if the specs name a user or a group. New volumes need the numbers, and a wrong name must stop no instance.
func (s *Setup) inspect(ctx context.Context, instances *instance.Client) error {
	c := s.specs[0].Container
	if !c.NamesUser() && strings.Trim(strings.Join(c.Options.Groups, ""), "0123456789") == "" {
		return nil
	}
	found, err := readImage(ctx, instances, s.reader())
	if err != nil {
		return fmt.Errorf("could not read the files of the image in a temporary instance: %w", err)
	}
	account, err := launcher.FindAccount(cmp.Or(c.User, "0"), c.Options.Groups, found.passwd, found.group)
	if err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	if c.NamesUser() {
		s.account = account
	}
	return nil
}

// reader returns the request for a temporary instance, because Incus shows the files of an image only in an instance. It never starts,
// and has only a root disk. It is tagged as a candidate, so that the next apply deletes it if this one is killed.
func (s *Setup) reader() incus.InstancesPost {
	spec, want := s.specs[0], s.Plan.Rendered[s.first.Replica.Key]
	tags := app.Tags{
		App: s.App.Name, Type: s.App.Type, Replica: s.first.Replica.Key, Generation: s.first.Generation, Phase: app.Candidate,
		Image: s.Image.Fingerprint, Version: s.Image.Version, Spec: want.Cold, InPlace: want.InPlace,
	}
	config := map[string]string{app.KeyRun: s.Run, inventory.BootKey: inventory.NoBoot, "security.protection.delete": "false"}
	maps.Copy(config, tags.Config())
	maps.Copy(config, s.Image.Tags())
	for key, value := range spec.InPlace.Config {
		if app.IsLimit(key) { // a project with limits requires them
			config[key] = value
		}
	}
	devices := devicesOf(s.Site, spec)
	for name, device := range devices {
		if device["type"] != "disk" || device["path"] != "/" {
			devices[name] = map[string]string{"type": "none"}
		}
	}
	return incus.InstancesPost{
		Name: tags.App + "-read-" + strings.ToLower(s.Run[max(0, len(s.Run)-6):]), Type: "container",
		Source:      incus.InstanceSource{Type: "image", Fingerprint: tags.Image},
		InstancePut: incus.InstancePut{Config: config, Devices: devices, Profiles: spec.Profiles},
	}
}

func readImage(ctx context.Context, instances *instance.Client, post incus.InstancesPost) (found contents, err error) {
	creation, err := instances.Create(ctx, "", post, instances.Clock.Now().Add(retry.OperationTimeout))
	if err == nil {
		err = retry.WhileTemporary(ctx, instances.Clock, func() (err error) {
			found, err = readContents(ctx, instances, post.Name)
			return err
		})
	}
	if errors.Is(err, inventory.ErrExists) {
		return found, err
	}
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), retry.DeleteTimeout)
	defer stop()
	return found, errors.Join(err, instances.Await(ctx, post.Name, creation), instances.Discard(ctx, post.Name))
}

func readContents(ctx context.Context, instances *instance.Client, name string) (contents, error) {
	files, err := instances.Incus.OpenInstanceFiles(ctx, name)
	if err != nil {
		return contents{}, err
	}
	defer files.Close()
	var found contents
	for path, into := range map[string]*string{"/etc/passwd": &found.passwd, "/etc/group": &found.group} {
		*into, err = files.Read(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return found, fmt.Errorf("could not read %s: %w", path, err)
		}
	}
	return found, nil
}
