package stack

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file makes sure that upgrading the provider replaces no instances. A newer provider may honor Compose settings that an older one ignored, and
// a compose.Level identifies the set of settings that take effect. A stack stays at the level with which its instances were created, and moves to the
// latest level with the first update that creates an instance anyway.

// level returns the level at which the Compose files were read for the service. s is stored on the service's instances. Earlier releases
// stored no Level, but one flag for each level that they knew. A level is named after the main settings that it adds, such as the keys of Docker Swarm.
func (s summary) level() compose.Level {
	switch {
	case s.Level != 0:
		return s.Level
	case s.Restarts:
		return compose.RestartsLevel
	case s.Strict:
		return compose.SwarmLevel
	case s.Options:
		return compose.OptionsLevel
	}
	return compose.FirstLevel
}

// setLevel stores the level, and also the flags that earlier releases read instead.
func (s *summary) setLevel(level compose.Level) {
	s.Level = level
	s.Options = level >= compose.OptionsLevel
	s.Strict = level >= compose.SwarmLevel
	s.Restarts = level >= compose.RestartsLevel
}

// level returns the highest level of any service.
func (all Services) level() compose.Level {
	level := compose.FirstLevel
	for _, s := range all {
		level = max(level, s.level())
	}
	return level
}

// projectAtLevel is the Compose project loaded at the highest level that does not change the stack's existing instances.
type projectAtLevel struct {
	project *compose.Project // nil if the files have no setting that the stack's level ignores
	level   compose.Level
}

// readAtStoredLevel loads the Compose files again without the settings that the existing stack ignores. If loading fails, it returns the zero value,
// and the stack moves to the latest level.
func (d *Draft) readAtStoredLevel(ctx context.Context, existing Services) projectAtLevel {
	if len(existing) == 0 {
		return projectAtLevel{}
	}

	// The candidate levels, of which the first that loads is used.
	var levels []compose.Level
	// FirstLevel copies writable files into each instance, whereas later levels keep them in volumes. It only fits while the stack has no such volume.
	if existing.level() == compose.FirstLevel && d.keepsFilesInInstances(existing) {
		levels = append(levels, compose.FirstLevel)
	}
	if ignored := d.Project.IgnoredAt(existing.level()); len(ignored) > 0 {
		levels = append(levels, ignored[0].Since-1) // ignored is sorted by level, so this is the last level that ignores all of them
	}

	for _, level := range levels {
		input := d.Input
		input.Level = level
		if project, err := compose.Load(ctx, input); err == nil {
			return projectAtLevel{project, level}
		}
	}
	return projectAtLevel{}
}

// planAtStoredLevel plans the stack without the settings that its level ignores. It returns false if the stack moves to the latest level instead,
// because the level makes no difference or the change creates instances anyway.
func (d *Draft) planAtStoredLevel(prior *Prior, state PrivateState) (Change, bool) {
	if prior == nil {
		return Change{}, false
	}

	project, level := cmp.Or(d.atStoredLevel.project, d.Project), d.atStoredLevel.level
	var ignoredKeys []string
	if state.Services.level() == compose.FirstLevel {
		project, ignoredKeys = project.WithoutOptions() // the project as FirstLevel reads it
		level = compose.FirstLevel
	}
	levelMakesNoDifference := project == d.Project
	needsNewerLevel := level == compose.FirstLevel && d.Input.Subnet.IsValid() // FirstLevel doesn't support the argument subnet
	if levelMakesNoDifference || needsNewerLevel {
		return Change{}, false
	}

	c := d.planProject(project, level, state.Services.useDHCP(), prior, state)
	if c.GetsNewInstances() {
		return Change{}, false
	}

	for _, setting := range d.Project.IgnoredAt(state.Services.level()) {
		ignoredKeys = append(ignoredKeys, setting.Text)
	}
	c.Warnings.Add(d.pendingKeyWarnings(ignoredKeys, level)...)
	return c, true
}

// pendingKeyWarnings warns about the Compose keys that only take effect once the stack moves to the latest level.
func (d *Draft) pendingKeyWarnings(keys []string, level compose.Level) (all app.Warnings) {
	const title = "Compose keys not yet in effect"
	if len(keys) > 0 {
		all.Addf(title, "an earlier provider has created the instances, and has ignored %s. "+
			"These keys take effect with the next update that replaces a service. To start one, add any variable to a service.", strings.Join(keys, ", "))
	}

	changesBridge := func(s compose.Service) bool { return s.Segment.Index > 0 || s.Segment.Gateway.IsValid() } // own bridge, or a fixed subnet
	if level == compose.FirstLevel && slices.ContainsFunc(d.Project.Services, changesBridge) {
		all.Addf(title, "that update moves the services to new bridges. If the server has a firewall, allow the bridges %s* now. "+
			"A subnet with fixed addresses must be free by then.", network.Prefix)
	}
	return all
}
