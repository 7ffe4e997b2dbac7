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

// This file detects tags that were edited by hand. Tags are the config keys in which the provider records an instance's App, replica, generation and
// phase. A tag is invalid if it can't be parsed, or if it contradicts Terraform's state.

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
	if _, _, err := SuspensionOf(raw); err != nil { // parses app.KeySuspension, in which an update saves the settings of the old instance
		all = append(all, app.InvalidTag{Key: app.KeySuspension, Value: raw.Config[app.KeySuspension]})
	}
	return all
}

// hashPattern matches a configuration hash, such as Tags.Spec. Earlier releases may have stored it with the number of a format.
var hashPattern = regexp.MustCompile(`^([0-9]+:)?[0-9a-f]{32}$`)

// restoreTags finds tags that can be parsed but differ from prior, the App in Terraform's state. It reports them in Instance.Invalid and continues
// with the values from prior, because a wrong replica, type or hash would make the plan delete or forget the instance.
func (a *App) restoreTags(prior App) {
	known := map[string]app.Tags{}
	for _, i := range prior.Instances() {
		known[i.Name] = i.Tags
	}

	// A different instance may have the same name by now. The environment variables that an instance got at its creation identify it.
	isSameInstance := func(i *Instance) bool {
		previous, isKnown := known[i.Name]
		identity := app.IdentityOf(i.Config)
		return isKnown && identity.App == previous.App && identity.Replica == previous.Replica && identity.Generation == previous.Generation
	}

	// Include the strays: instances that were created for this App, but whose tag now names another App. Their names no longer count as taken by others.
	instances := a.Instances()
	for _, i := range a.strays {
		if isSameInstance(i) {
			instances = append(instances, i)
			delete(a.Taken, i.Name)
		}
	}
	for _, i := range instances {
		if isSameInstance(i) {
			i.restoreTags(known[i.Name])
		}
	}
	a.groupByReplica(instances)

	for _, r := range a.Replicas {
		// If the only instance of a replica was changed from active to candidate by hand, an apply would delete it as a leftover, together with the
		// volumes that were created for it.
		i := r.Candidate
		isOnlyInstance := i != nil && len(r.Instances()) == 1
		if isOnlyInstance && isSameInstance(i) && known[i.Name].Phase == app.Active && !i.mayBeCandidate() {
			i.Invalid = append(i.Invalid, app.InvalidTag{Key: app.KeyPhase, Value: string(i.Tags.Phase), Right: string(app.Active)})
			i.Tags.Phase = app.Active
			r.Active = i
			r.Candidate = nil
		}
	}
}

// mayBeCandidate reports whether the provider itself may have set the phase Candidate on an instance that was last seen active: a rollback has
// demoted the instance, or the creation of its App is unfinished.
func (i *Instance) mayBeCandidate() bool {
	return i.Config[app.KeyDemoted] == "true" || i.Config[app.KeyCreating] == "true"
}

// restoreTags resets the instance's tags to their previous values, in memory only, and records each difference in i.Invalid.
func (i *Instance) restoreTags(previous app.Tags) {
	restore := func(key string, actual *string, expected string) {
		if *actual != expected {
			i.Invalid, *actual = append(i.Invalid, app.InvalidTag{Key: key, Value: *actual, Right: expected}), expected
		}
	}

	generation := strconv.Itoa(i.Tags.Generation)
	restore(app.KeyGeneration, &generation, strconv.Itoa(previous.Generation))
	restore(app.KeyApp, &i.Tags.App, previous.App)
	restore(app.KeyReplica, &i.Tags.Replica, previous.Replica)
	i.Tags.Generation = previous.Generation

	// Another resource may have created an instance with the same name and another App type. So restore the type only if two further tags show that
	// this is the same instance: the configuration hash (Spec), and the number of the lock under which it was created (Term).
	isSame := i.Tags.Spec == previous.Spec && i.Tags.Term == previous.Term
	if isSame && previous.Term != 0 {
		restore(app.KeyType, &i.Tags.Type, previous.Type)
	}

	// A different hash may be legitimate, so only a malformed one is restored.
	if hashPattern.MatchString(previous.Spec) && !hashPattern.MatchString(i.Tags.Spec) {
		restore(app.KeySpec, &i.Tags.Spec, previous.Spec)
	}

	// An unparsable phase is in i.Invalid already. Add the right value to that entry.
	if n := slices.IndexFunc(i.Invalid, func(t app.InvalidTag) bool { return t.Key == app.KeyPhase }); n >= 0 && previous.Phase != "" {
		i.Tags.Phase, i.Invalid[n].Right = previous.Phase, string(previous.Phase)
	}
}

// groupByReplica rebuilds a.Replicas from the replica tags of the instances.
func (a *App) groupByReplica(instances []*Instance) {
	byReplica := map[string][]*Instance{}
	for _, i := range instances {
		byReplica[i.Tags.Replica] = append(byReplica[i.Tags.Replica], i)
	}
	a.Replicas = map[string]*Replica{}
	for key, all := range byReplica {
		a.Replicas[key] = Arrange(all)
	}
}
