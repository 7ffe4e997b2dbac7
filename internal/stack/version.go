package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// checkVersion returns an error if a database gets data of another major version. A volume that is new to the service tells its own.
func (w *Work) checkVersion(ctx context.Context, s ServiceChange, a renderer.App, facts compose.Image) error {
	if w.isProvenClient(ctx, s, facts) {
		return nil
	}

	upgrades, err := w.planUpgrade(ctx, s, a, facts)
	if err != nil {
		return err
	}
	w.majors[s.Name] = upgrades

	var before []compose.Image
	last := s.before
	if now := w.now[a.Name]; now != nil && now.record != nil {
		last = now // the state is older if an apply was killed
	}
	if last != nil && !upgrades {
		before = append(before, last.Facts)
	}

	for _, v := range a.Volumes {
		if v.Common == nil || v.ReadOnly || facts.Software == "" {
			continue
		}
		isNew := s.before == nil || !slices.Contains(s.before.Volumes, v.Common.Name())
		if isNew {
			software, release, _ := strings.Cut(w.volumes[v.Common.Name()].Config[app.KeyData], " ")
			before = append(before, compose.Image{Database: version.Database{Software: software, Version: release}})
		}
		w.tagVolume(v.Common.Name(), app.KeyData, facts.Software+" "+facts.Version)
	}

	for _, data := range before {
		w.majors[s.Name] = w.majors[s.Name] || data.CheckStep(s.Name, facts, "") != nil
		if err := data.CheckStep(s.Name, facts, w.Overrides[s.Name].Version); err != nil && !w.change.restores() {
			if w.consents(s.Name, facts.Database) && data.Precedes(facts.Database) {
				return fmt.Errorf("the data is from PostgreSQL %s, and an upgrade needs its instance. "+
					"First apply with the old image, and then upgrade", data.Version)
			}
			return err
		}
	}
	return nil
}

// leavesMajor reports whether an image has another major version of a database than the volumes of an App.
func (w *Work) leavesMajor(a renderer.App, facts compose.Image) bool {
	return slices.ContainsFunc(a.Volumes, func(v renderer.Volume) bool {
		software, release, _ := strings.Cut(w.volumes[v.Common.Name()].Config[app.KeyData], " ")
		return version.Database{Software: software, Version: release}.Refusal(facts.Database, "", "") != ""
	})
}

// tagVolume gives a volume a tag if the apply succeeds.
func (w *Work) tagVolume(name, key, value string) {
	if w.Deployment.Tags[name] == nil {
		w.Deployment.Tags[name] = map[string]string{}
	}
	w.Deployment.Tags[name][key] = value
}
