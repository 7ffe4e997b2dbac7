package temporary

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file makes sure that frozen instances are thawed even if the process that froze them is killed. Before a freeze, that process writes a record
// with a deadline into a tag of a backup agent's instance. The agent keeps running on the server, and thaws the instances at the deadline.

const (
	// freezePrefix, followed by the owner's name, is the key of the tag that holds a Freeze.
	freezePrefix = app.TagPrefix + "freeze."
	// legacyFreezeKey is the tag in which an agent of release b3915cf7 lists the instances that it has frozen, separated by commas.
	legacyFreezeKey = app.TagPrefix + "freezes"
)

// The values of Freeze.Purpose.
const (
	ForBackup    = "backup"
	ForRehearsal = "rehearsal" // the trial of an update on a copy of the data
)

// Freeze is the record of a set of frozen instances. Its JSON names are stored, and must not change.
type Freeze struct {
	Owner     string    `json:"owner"`
	Purpose   string    `json:"purpose"`
	Instances []string  `json:"instances"`
	Deadline  time.Time `json:"deadline"` // zero if the record comes from legacyFreezeKey
}

// FreezesOn returns the freezes that are recorded on an agent, keyed by the name of their tag.
func FreezesOn(agent incus.Instance) map[string]Freeze {
	all := map[string]Freeze{}
	for key, text := range agent.Config {
		var f Freeze
		if strings.HasPrefix(key, freezePrefix) && json.Unmarshal([]byte(text), &f) == nil {
			all[key] = f
		}
	}
	if names := agent.Config[legacyFreezeKey]; names != "" {
		all[legacyFreezeKey] = Freeze{Purpose: ForBackup, Instances: strings.Split(names, ",")}
	}
	return all
}

// FreezeOf returns the freeze on an agent that includes the named instance. It reports false if there is none.
func FreezeOf(agent incus.Instance, name string) (Freeze, bool) {
	for _, f := range FreezesOn(agent) {
		if slices.Contains(f.Instances, name) {
			return f, true
		}
	}
	return Freeze{}, false
}

// Thawer returns a running agent that can thaw instances at a deadline. It reports false if the project has none.
func Thawer(project inventory.Project) (incus.Instance, bool) {
	// Only agents that support deadlines have the tag app.KeyResumesPaused.
	agents := project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyResumesPaused] != "" && raw.Running() })
	if len(agents) == 0 {
		return incus.Instance{}, false
	}
	return agents[0], true
}

// FreezeRecord writes and removes the record of a Freeze on an agent. It implements restore.PauseRecord.
type FreezeRecord struct {
	Instances      *instance.Client
	Agent          incus.Instance
	Owner, Purpose string
}

// writeMargin extends the deadline by the time needed to write the record, so that the record does not expire before the freeze has begun.
const writeMargin = 5 * time.Second

// Write records that the instances are about to be frozen for at most limit. It implements restore.PauseRecord.
func (r FreezeRecord) Write(ctx context.Context, instances []string, limit time.Duration) error {
	f := Freeze{Owner: r.Owner, Purpose: r.Purpose, Instances: instances, Deadline: r.Instances.Clock.Now().Add(writeMargin + limit)}
	text, _ := json.Marshal(f) // can't fail for strings and a current time
	return setTag(ctx, r.Instances, r.Agent, freezePrefix+r.Owner, string(text))
}

// Remove deletes the record after the instances have been thawed. It implements restore.PauseRecord.
func (r FreezeRecord) Remove(ctx context.Context) error {
	_, err := retry.Gone(setTag(ctx, r.Instances, r.Agent, freezePrefix+r.Owner, "")) // ignore "not found": another apply may have replaced the agent
	return err
}

// Thaw thaws the instances of each freeze on an agent for which matches returns true, and removes its record.
func Thaw(ctx context.Context, instances *instance.Client, agent incus.Instance, matches func(Freeze) bool) error {
	var errs []error
	for key, f := range FreezesOn(agent) {
		if !matches(f) {
			continue
		}
		err := instances.Thaw(ctx, f.Instances)
		if err == nil {
			err = setTag(ctx, instances, agent, key, "")
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// setTag sets a tag on an agent, and retries after temporary errors. An empty value removes the tag.
func setTag(ctx context.Context, instances *instance.Client, agent incus.Instance, key, value string) error {
	return retry.WhileTemporary(ctx, instances.Clock, func() error {
		return instances.Tag(ctx, agent.Name, agent.Description, map[string]string{key: value})
	})
}
