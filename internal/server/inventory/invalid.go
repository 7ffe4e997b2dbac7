package inventory

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// ErrInvalidTag means that a tag was changed outside Terraform. The App can be refreshed and destroyed, but not changed.
var ErrInvalidTag = errors.New("invalid tag")

// CheckTags returns ErrInvalidTag, with the commands that repair the tags, if an instance has invalid tags.
func (a App) CheckTags(project string) error {
	var all []string
	for _, i := range a.Instances() {
		for _, tag := range i.Invalid {
			all = append(all, tag.Explain(project, i.Name))
		}
	}
	if len(all) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrInvalidTag, strings.Join(all, ".\n"))
}

// invalidTags returns the tags of one of the provider's instances that can't be parsed.
func invalidTags(raw *incus.Instance) []app.InvalidTag {
	if raw.Config[app.KeyApp] == "" {
		return nil // imported, and not tagged yet
	}
	all := app.InvalidTags(raw.Config)
	if _, _, err := SuspensionOf(raw); err != nil {
		all = append(all, app.InvalidTag{Key: app.KeyHeld, Value: raw.Config[app.KeyHeld]})
	}
	return all
}

var hashPattern = regexp.MustCompile(`^([0-9]+:)?[0-9a-f]{32}$`)

// recallTags finds tags that can be parsed, but differ from what an instance was created with. It continues with the values from prior, because
// a wrong replica, type or hash would make the plan delete or forget the instance.
func (a *App) recallTags(prior App) {
	known := map[string]app.Tags{}
	for _, i := range prior.Instances() {
		known[i.Name] = i.Tags
	}
	// Another instance can have the same name by now. Its environment shows that.
	same := func(i *Instance) bool {
		was, there := known[i.Name]
		born := app.IdentityOf(i.Config)
		return there && born.App == was.App && born.Replica == was.Replica && born.Generation == was.Generation
	}
	instances := a.Instances()
	for _, i := range a.strays {
		if same(i) {
			instances = append(instances, i)
			delete(a.Taken, i.Name)
		}
	}
	for _, i := range instances {
		if same(i) {
			i.recallTags(known[i.Name])
		}
	}
	a.arrange(instances)
	for _, r := range a.Replicas {
		// An apply would delete the only instance of this replica as a leftover, and with it the volumes that were created for it.
		if i := r.Candidate; i != nil && len(r.Instances()) == 1 && same(i) && known[i.Name].Phase == app.Active && !i.mayBeCandidate() {
			i.Invalid = append(i.Invalid, app.InvalidTag{Key: app.KeyPhase, Value: string(i.Tags.Phase), Right: string(app.Active)})
			i.Tags.Phase = app.Active
			r.Active = i
			r.Candidate = nil
		}
	}
}

// mayBeCandidate reports whether the provider may have given the phase Candidate to an instance that was last seen active.
func (i *Instance) mayBeCandidate() bool {
	return i.Config[app.KeyDemoted] == "true" || i.Config[app.KeyCreating] == "true"
}

func (i *Instance) recallTags(was app.Tags) {
	restore := func(key string, is *string, right string) {
		if *is != right {
			i.Invalid, *is = append(i.Invalid, app.InvalidTag{Key: key, Value: *is, Right: right}), right
		}
	}
	generation := strconv.Itoa(i.Tags.Generation)
	restore(app.KeyGeneration, &generation, strconv.Itoa(was.Generation))
	restore(app.KeyApp, &i.Tags.App, was.App)
	restore(app.KeyReplica, &i.Tags.Replica, was.Replica)
	i.Tags.Generation = was.Generation
	sameSpec := i.Tags.Spec == was.Spec || strings.HasPrefix(i.Tags.Spec, app.Format0Hash) // was may have the converted hash
	if sameSpec && i.Tags.Term == was.Term && was.Term != 0 {                              // otherwise another resource may have created the instance
		restore(app.KeyType, &i.Tags.Type, was.Type)
	}
	if hashPattern.MatchString(was.Spec) && !hashPattern.MatchString(i.Tags.Spec) {
		i.Tags.Spec = strings.TrimPrefix(i.Tags.Spec, app.Format0Hash) // as the server shows it
		restore(app.KeySpec, &i.Tags.Spec, was.Spec)
	}
	if n := slices.IndexFunc(i.Invalid, func(t app.InvalidTag) bool { return t.Key == app.KeyPhase }); n >= 0 && was.Phase != "" {
		i.Tags.Phase, i.Invalid[n].Right = was.Phase, string(was.Phase)
	}
}

// arrange sets the App's replicas.
func (a *App) arrange(instances []*Instance) {
	byReplica := map[string][]*Instance{}
	for _, i := range instances {
		byReplica[i.Tags.Replica] = append(byReplica[i.Tags.Replica], i)
	}
	a.Replicas = map[string]*Replica{}
	for key, all := range byReplica {
		a.Replicas[key] = Arrange(all)
	}
}
