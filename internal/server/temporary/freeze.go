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

const (
	// freezePrefix and an owner are the key of a Freeze.
	freezePrefix = app.TagPrefix + "freeze."
	// formerKey is where the agent of b3915cf7 has the comma-separated instances of its own freeze.
	formerKey = app.TagPrefix + "freezes"
)

// The values of Freeze.Purpose.
const (
	ForBackup    = "backup"
	ForRehearsal = "rehearsal"
)

// Freeze is the record of a pause. It is a tag of the agent that ends the pause if nothing else does. Its JSON names are part of app.Format.
type Freeze struct {
	Owner     string    `json:"owner"`
	Purpose   string    `json:"purpose"`
	Instances []string  `json:"instances"`
	Deadline  time.Time `json:"deadline"` // zero for the agent of b3915cf7
}

// FreezesOn returns the freezes that an agent has to end, by their keys.
func FreezesOn(agent incus.Instance) map[string]Freeze {
	all := map[string]Freeze{}
	for key, text := range agent.Config {
		var f Freeze
		if strings.HasPrefix(key, freezePrefix) && json.Unmarshal([]byte(text), &f) == nil {
			all[key] = f
		}
	}
	if names := agent.Config[formerKey]; names != "" {
		all[formerKey] = Freeze{Purpose: ForBackup, Instances: strings.Split(names, ",")}
	}
	return all
}

// FreezeOf returns the freeze of an instance that an agent has to end. It reports false if there is none.
func FreezeOf(agent incus.Instance, name string) (Freeze, bool) {
	for _, f := range FreezesOn(agent) {
		if slices.Contains(f.Instances, name) {
			return f, true
		}
	}
	return Freeze{}, false
}

// Thawer returns a running agent that ends a freeze at its deadline. It reports false if the project has none.
func Thawer(project inventory.Project) (incus.Instance, bool) {
	agents := project.Where(func(raw incus.Instance) bool { return raw.Config[app.KeyThaws] != "" && raw.Running() })
	if len(agents) == 0 {
		return incus.Instance{}, false
	}
	return agents[0], true
}

// FreezeRecord writes a Freeze on an agent. It is a restore.PauseRecord.
type FreezeRecord struct {
	Instances      *instance.Client
	Agent          incus.Instance
	Owner, Purpose string
}

// writeMargin is the time for writing the record. The agent must not end it before the freeze has begun.
const writeMargin = 5 * time.Second

// Write implements restore.PauseRecord.
func (r FreezeRecord) Write(ctx context.Context, instances []string, limit time.Duration) error {
	f := Freeze{Owner: r.Owner, Purpose: r.Purpose, Instances: instances, Deadline: r.Instances.Clock.Now().Add(writeMargin + limit)}
	text, _ := json.Marshal(f) // can't fail for strings and a time of these days
	return tag(ctx, r.Instances, r.Agent, freezePrefix+r.Owner, string(text))
}

// Remove implements restore.PauseRecord.
func (r FreezeRecord) Remove(ctx context.Context) error {
	_, err := retry.Gone(tag(ctx, r.Instances, r.Agent, freezePrefix+r.Owner, "")) // another apply may have replaced the agent
	return err
}

// Thaw ends those freezes on an agent that match.
func Thaw(ctx context.Context, instances *instance.Client, agent incus.Instance, matches func(Freeze) bool) error {
	var errs []error
	for key, f := range FreezesOn(agent) {
		if !matches(f) {
			continue
		}
		err := instances.Thaw(ctx, f.Instances)
		if err == nil {
			err = tag(ctx, instances, agent, key, "")
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func tag(ctx context.Context, instances *instance.Client, agent incus.Instance, key, value string) error {
	return retry.WhileTemporary(ctx, instances.Clock, func() error {
		return instances.Tag(ctx, agent.Name, agent.Description, map[string]string{key: value})
	})
}
