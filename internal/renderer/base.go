package renderer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Base returns the part of a Spec that all types share: environment, configuration, profiles, network, root disk,
// files, description and limits. It leaves out the HOMELABOPS_* variables. The engine adds them later, so that they
// don't change the hashes of the Spec.
func Base(a App, _ app.Identity) Spec {
	spec := Spec{
		Config:   map[string]string{},
		Devices:  map[string]map[string]string{},
		Profiles: slices.Clone(a.Profiles),
		Files:    slices.SortedFunc(slices.Values(a.Files), byPath),

		Container: a.Container,
		InPlace:   InPlace{Description: a.Description, Config: map[string]string{}},
	}
	for key, value := range a.Config {
		if IsAnnotation(key) {
			spec.InPlace.Config[key] = value
		} else {
			spec.Config[key] = value
		}
	}
	for name, value := range a.Environment {
		spec.Config["environment."+name] = value
	}
	maps.Copy(spec.InPlace.Config, a.Limits)
	maps.Copy(spec.InPlace.Config, a.Lifecycle.Config())
	if spec.Profiles == nil {
		spec.Profiles = []string{"default"}
	}
	if a.Network != "" {
		spec.Devices["eth0"] = map[string]string{"type": "nic", "network": a.Network, "name": "eth0"}
	}
	for name, device := range a.Devices {
		spec.Devices[name] = maps.Clone(device)
	}
	for _, t := range a.Tmpfs {
		spec.Devices[t.DeviceName()] = t.Device()
	}
	if a.StoragePool != "" {
		spec.Devices["root"] = map[string]string{"type": "disk", "path": "/", "pool": a.StoragePool}
	}
	return spec
}

// AddFiles adds files that are written before the first start. It returns an error if the spec already has a file with
// the same path.
func (s *Spec) AddFiles(files ...File) error {
	return s.add(&s.Files, files)
}

// AddInPlaceFiles adds files that Reload can change. It returns an error if the spec already has a file with the same
// path.
func (s *Spec) AddInPlaceFiles(files ...File) error {
	return s.add(&s.InPlace.Files, files)
}

func (s *Spec) add(to *[]File, files []File) error {
	for _, f := range files {
		for _, have := range slices.Concat(s.Files, s.InPlace.Files) {
			if have.Path == f.Path {
				return fmt.Errorf("the App type creates the file %s: remove it from the files argument", f.Path)
			}
		}
		*to = append(*to, f)
	}
	slices.SortFunc(*to, byPath)
	return nil
}

func byPath(a, b File) int { return cmp.Compare(a.Path, b.Path) }
