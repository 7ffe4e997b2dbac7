package image

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file keeps downloaded images on the server while no instance uses them, so that a workload can start again without access to its registry. An
// image is kept by giving it an alias, which protects it from DeleteUnused. The App or stack for which it is kept is its "holder".

// Kept describes a kept image. It is stored as JSON in the description of the image's alias. Later releases of the provider read it, so its
// JSON names must not change.
type Kept struct {
	Fingerprint string `json:"-"`
	Image       string `json:"image"` // the image name as the user wrote it
	Digest      string `json:"digest,omitempty"`
	Config      string `json:"config,omitempty"` // the image's configuration, as encoded by app.PackImageConfig
}

// KeptOf describes the image of an instance. Instances from earlier releases have not recorded the image's configuration, so KeptOf tries to read it
// from the registry in that case.
func (f Finder) KeptOf(ctx context.Context, i *inventory.Instance, name string) Kept {
	k := Kept{Fingerprint: i.Tags.Image, Image: name, Digest: i.Tags.Digest, Config: i.Config[app.KeyImageConfig]}
	nameInRegistry, inRegistry := RegistryName(name, f.Remotes)
	canQuery := inRegistry && f.Registry != nil && k.Digest != ""
	if k.Config != "" || !canQuery {
		return k
	}

	nameInRegistry.Reference = k.Digest
	config, _ := f.Registry.Config(ctx, nameInRegistry, f.Architectures...) // after an error, the image is kept without its configuration
	k.Config = app.PackImageConfig(config)
	return k
}

// KnownConfigs returns the recorded configurations of kept images, in the form that package registry uses.
func KnownConfigs(all []Kept, remotes map[string]plan.ImageRemote) (known []registry.Known) {
	for _, k := range all {
		name, _ := RegistryName(k.Image, remotes)
		if config := app.UnpackImageConfig(k.Config); config != nil {
			known = append(known, registry.Known{Name: name, Config: config})
		}
	}
	return known
}

// Wanted names the image of an instance that will be created later.
type Wanted struct {
	Name        string `json:"name"`
	VM          bool   `json:"vm,omitempty"`
	NeedsConfig bool   `json:"needs_config,omitempty"` // the instance can't be created without Image.Config
}

// Fetch makes the server download an image. It returns the zero value for a local image. Errors are of type *Error.
func (f Finder) Fetch(ctx context.Context, wanted Wanted) (Kept, error) {
	var a renderer.App
	a.Image = wanted.Name
	a.VM = wanted.VM
	creatingPlan := plan.Plan{Tasks: []plan.Task{{Action: plan.Create}}} // a lookup reads the registry only for a plan that creates instances
	s, err := f.newLookup(ctx, Need{App: a, Plan: creatingPlan})
	if err != nil || s.parsedName.Remote == "" {
		return Kept{}, err
	}
	found, err := s.find(ctx)
	if err != nil {
		return Kept{}, err
	}

	s.image.Fingerprint = found.Fingerprint
	s.verifyConfigMatches()
	if wanted.NeedsConfig && s.configErr != nil {
		return Kept{}, &Error{Op: "read the configuration of image " + a.Image, Cause: s.configErr}
	}
	return Kept{Fingerprint: found.Fingerprint, Image: a.Image, Digest: s.image.Digest, Config: app.PackImageConfig(s.image.Config)}, nil
}

// useKeptOrDownload returns the fingerprint of a kept image with the requested digest, or else downloads the image. If the digest is unknown and the
// download fails, it falls back to a kept image with the same name.
func (s *lookup) useKeptOrDownload(ctx context.Context) (string, error) {
	s.readRegistry(ctx)
	digest := s.image.Digest
	for _, k := range s.Kept {
		if digest != "" && k.Digest == digest {
			return k.Fingerprint, nil
		}
	}

	fingerprint, err := s.download(ctx)
	if err == nil || digest != "" {
		return fingerprint, err
	}
	for _, k := range s.Kept {
		if k.Image == s.App.Image {
			s.image.Digest = k.Digest
			return k.Fingerprint, nil
		}
	}
	return "", err
}

// aliasPrefix returns the common prefix of a holder's aliases. The hash includes the project, because projects may share their images. The holder's
// name is truncated because an alias can have at most 64 characters.
func (f Finder) aliasPrefix(holder string) string {
	return fmt.Sprintf("homelabops-%.34s-%.4x", holder, sha256.Sum256([]byte(f.Project+"/"+holder)))
}

func (f Finder) aliasOf(holder string, k Kept) string {
	return fmt.Sprintf("%s%.4x", f.aliasPrefix(holder), sha256.Sum256([]byte(k.Image+k.Fingerprint)))
}

// IsKeepAlias reports whether an alias was created by Keep.
func IsKeepAlias(alias incus.ImageAliasName) bool {
	return strings.HasPrefix(alias.Name, "homelabops-") && json.Unmarshal([]byte(alias.Description), &Kept{}) == nil
}

// Keep creates the alias that keeps an image for a holder. It succeeds if the alias already exists.
func (f Finder) Keep(ctx context.Context, holder string, k Kept) error {
	description, _ := json.Marshal(k) // can't fail for strings
	err := f.Incus.CreateImageAlias(ctx, incus.ImageAlias{Name: f.aliasOf(holder, k), Description: string(description), Target: k.Fingerprint})
	if errors.Is(err, incus.ErrAlreadyExists) {
		return nil
	}
	return err
}

// KeptFor returns the images that are kept for a holder.
func (f Finder) KeptFor(ctx context.Context, holder string) (all []Kept, err error) {
	aliases, err := f.Incus.GetImageAliases(ctx)
	for _, alias := range aliases {
		k := Kept{Fingerprint: alias.Target}
		if strings.HasPrefix(alias.Name, f.aliasPrefix(holder)) && json.Unmarshal([]byte(alias.Description), &k) == nil {
			all = append(all, k)
		}
	}
	return all, err
}

// Release undoes Keep, and deletes the images that nothing else needs.
func (f Finder) Release(ctx context.Context, holder string, all []Kept) error {
	released := map[string]bool{}
	for _, k := range all {
		if err := f.Incus.DeleteImageAlias(ctx, f.aliasOf(holder, k)); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return err
		}
		released[k.Fingerprint] = true
	}

	f.DeleteUnused(ctx, released)
	return nil
}
