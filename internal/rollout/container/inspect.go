package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// contents is what the files of an image say.
type contents struct {
	passwd, group string
	hasShell      bool
}

// inspect looks into the image if the specs name a user, or if their command needs a shell.
func (s *Setup) inspect(ctx context.Context, instances *instance.Client) error {
	c := s.specs[0].Container
	needsShell := slices.ContainsFunc(s.specs, func(spec renderer.Spec) bool { return lxc.NeedsShell(s.command(spec)) })
	needsHome := s.App.LikeDocker && c.UID() != 0
	if !c.NamesUser() && !needsHome && !needsShell {
		return nil
	}
	found, err := readImage(ctx, instances, s.reader())
	if err != nil {
		return fmt.Errorf("could not read the files of the image in a temporary instance: %w", err)
	}
	if needsShell && !found.hasShell {
		return fmt.Errorf("%w: an argument of the command has a line break, or spaces and both kinds of quotes. Incus can't pass it without %s, "+
			"which the image lacks. Put the text into `files` instead", inventory.ErrRefused, lxc.Shell)
	}
	if c.NamesUser() {
		if s.account, err = findAccount(c.User, found.passwd, found.group); err != nil {
			return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		}
		s.userHome = s.account.home
	}
	if needsHome {
		user, _ := lookUp(entries(found.passwd), "user", strconv.Itoa(c.UID())) // a number needs no entry
		s.userHome = cmp.Or(user.rest[2], "/")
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
	creation, err := instances.Create(ctx, "", post, instances.Clock.Now().Add(retry.OperationLimit))
	if err == nil {
		err = retry.WhileTemporary(ctx, instances.Clock, func() (err error) {
			found, err = readContents(ctx, instances, post.Name)
			return err
		})
	}
	if errors.Is(err, inventory.ErrExists) {
		return found, err
	}
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), retry.DeleteLimit)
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
		if *into, err = files.Read(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return found, fmt.Errorf("could not read %s: %w", path, err)
		}
	}
	found.hasShell, err = files.Exists(lxc.Shell)
	return found, err
}
