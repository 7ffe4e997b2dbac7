package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file implements `homelabops outdated`, which queries the registries for two kinds of updates: a moved tag (the same tag now points to a
// different build), and newer version tags. outdated_versions.go compares the tags.

// update is one row of the output: a build or version that is available for a workload, or the error that prevented the check.
type update struct {
	Name        string         `json:"name"`
	Service     string         `json:"service"`
	Image       string         `json:"image"`
	Available   string         `json:"available"`
	HasTagMoved bool           `json:"moved"` // the current tag points to a different build
	Change      version.Change `json:"change"`
	Note        string         `json:"note"`
	HoldReason  string         `json:"held"` // why a plan won't install the update, or when it was rolled back
	Error       string         `json:"error"`
}

func outdatedCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "outdated [NAME]",
		Short: "List moved tags and newer versions",
		Long: `List the tags that have moved, and the newest patch, minor and major release of each
container image. It compares tags of the same form: 1.2-alpine with 1.3-alpine.

It takes logins and mirrors from image_remotes in the provider block of this folder.
It exits with 1 if it could not check an image.`,
		Example:           "  homelabops outdated\n  homelabops outdated shop --json",
		Args:              argsBetween(0, 1),
		ValidArgsFunction: s.completeNames(1),
	}
	asJSON := jsonFlag(cmd)

	cmd.RunE = s.withServer(func(ctx context.Context, on server, words []string) error {
		chosen, err := on.findReplicas(ctx, words...)
		if err != nil {
			return err
		}
		all := on.findUpdates(ctx, chosen)

		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case *asJSON:
			err = printJSON(cmd.OutOrStdout(), all)
		default:
			err = printUpdates(cmd.OutOrStdout(), all)
		}
		if err == nil && slices.ContainsFunc(all, func(u update) bool { return u.Error != "" }) {
			return exitCode(1)
		}
		return err
	})
	return cmd
}

func printUpdates(out io.Writer, all []update) error {
	if len(all) == 0 {
		_, err := fmt.Fprintln(out, "No container image has an update.")
		return err
	}

	rows := [][]string{{"NAME", "SERVICE", "IMAGE", "AVAILABLE", "CHANGE", "NOTE"}}
	for _, u := range all {
		if u.HoldReason != "" {
			u.Note = u.HoldReason
		} else if u.HasTagMoved {
			u.Note = strings.TrimSuffix("the tag has moved; "+u.Note, "; ")
		}
		name, _, _ := strings.Cut(u.Image, "@")
		rows = append(rows, []string{u.Name, u.Service, name, u.Available, string(u.Change), cmp.Or(u.Error, u.Note)})
	}
	return printTable(out, rows, nil)
}

// onePerApp returns the first replica of each service, App or instance, without the agents that the provider runs for backups, monitoring and the
// Docker socket. all must be grouped by App.
func (all replicas) onePerApp() replicas {
	own := all.where(func(r replica) bool { return !app.IsAgent(r.Config) })
	return slices.CompactFunc(own, func(a, b replica) bool { return a.Tags.App == b.Tags.App })
}

// findUpdates checks the images one at a time. Once a registry reports its rate limit, it gets no further requests.
func (s server) findUpdates(ctx context.Context, chosen replicas) []update {
	all := []update{}
	rateLimitErrs := map[string]error{}
	for _, r := range chosen.onePerApp() {
		var found []update
		running, err := s.imageOf(r) // nil after an error, and if there is nothing to check
		if running != nil {
			registryURL := running.source.Name.Server
			if err = rateLimitErrs[registryURL]; err == nil {
				found, err = running.updates(ctx, chosen)
			}
			if errors.Is(err, registry.ErrRateLimit) {
				rateLimitErrs[registryURL] = err
			}
		}
		if err != nil {
			found = append(found, update{Error: "not checked: " + err.Error()})
		}

		for _, u := range found {
			u.Name = r.workloadName()
			u.Service = r.service()
			u.Image, _ = r.image()
			all = append(all, u)
		}
	}
	return all
}

// image returns the image name as written in the configuration, and the database software recorded for a service, if any.
func (r replica) image() (string, version.Database) {
	name, database := stack.RunningImage(r.Config)
	return cmp.Or(name, argument.PackedText(r.Config[app.KeyArguments], "image")), database
}

// runningImage is the image tag that a replica runs, with everything needed to look it up in its registry.
type runningImage struct {
	replica
	tag      string
	source   follow.Source // looks up the builds of the tag
	rules    versionRules
	registry *registry.Client
}

// imageOf returns the image that a replica runs. It returns nil without an error if there is no registry tag to check.
func (s server) imageOf(r replica) (*runningImage, error) {
	name, database := r.image()
	if !r.IsContainerImage() {
		return nil, nil
	}
	if name == "" {
		return nil, errors.New("its instance doesn't record the name of its image")
	}
	ref, _, err := plan.ResolveImage(name, s.Remotes)
	registryName, inRegistry := image.RegistryName(name, s.Remotes)
	hasOnlyDigest := ref.Tag == "" && ref.Digest != ""
	if err != nil || !inRegistry || hasOnlyDigest {
		return nil, err
	}
	appType, err := s.Engine.Types.Get(r.Tags.Type)
	if err != nil {
		return nil, err
	}

	registryName.Reference = ref.Tag
	source, _ := follow.SourceOf(s.Engine, name, appType) // the image is already known to be in a registry
	source.Name = registryName                            // look up the tag, even if the name also pins a digest
	rules := versionRules{typePolicy: appType.Type().Versions, databasePolicy: database.Policy()}
	return &runningImage{replica: r, tag: ref.Tag, source: source, rules: rules, registry: s.Engine.Registry}, nil
}

// updates returns the new build of the current tag, if it has moved, followed by the newer tags. others must include the replicas of the same stack.
func (i runningImage) updates(ctx context.Context, others replicas) (all []update, err error) {
	if i.rules.isVersion(i.tag) {
		tags, err := i.registry.Tags(ctx, i.source.Name)
		if err != nil {
			return nil, err
		}
		all = i.rules.updatesAmong(i.tag, tags, func(tag string) time.Time { return i.source.Created(ctx, tag) })
	}

	last := app.LastUpdateOf(i.Config) // last.Image is set if the last update was rolled back
	for n, u := range all {
		if strings.HasSuffix(last.Image, ":"+u.Available) {
			all[n].HoldReason = "rolled back on " + last.Time.Format(dayLayout)
		}
	}

	u, err := i.checkMovedTag(ctx, others)
	if u.HasTagMoved {
		all = slices.Insert(all, 0, u)
	}
	return all, err
}

// checkMovedTag returns the update to the build that the tag now points to, or the zero update if the tag has not moved. It may return
// both an update and an error, if the tag has moved but its new build could not be read. others must include the replicas of the same stack.
func (i runningImage) checkMovedTag(ctx context.Context, others replicas) (update, error) {
	if i.Tags.Digest == "" { // i.Tags is the provider's metadata on the instance, and has nothing to do with image tags
		return update{}, errors.New("its instance doesn't record which build of the tag it has")
	}
	present, latest, moved, err := i.source.Moved(ctx, i.Tags.Digest)
	if !moved {
		return update{}, err
	}

	present.Version = cmp.Or(present.Version, i.Tags.Version)
	u := i.rules.classify(present.Version, cmp.Or(latest.Version, i.tag))
	u.Available = latest.String()
	u.HasTagMoved = true
	if err == nil {
		// Whether a plan holds the build back also depends on whether any service of the workload has data.
		hasData := slices.ContainsFunc(others, func(r replica) bool { return r.workloadName() == i.workloadName() && r.hasData() })
		m := movedTag{
			followSettings: i.followSettings(), running: present, latest: latest, lastUpdate: app.LastUpdateOf(i.Config), rules: i.rules, hasData: hasData,
		}
		u.HoldReason = m.whyHeld(time.Now())
	}
	return u, err
}
