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

// update is a build or a version that a workload could get, or the reason why that is unknown.
type update struct {
	Name      string         `json:"name"`
	Service   string         `json:"service"`
	Image     string         `json:"image"`
	Available string         `json:"available"`
	Moved     bool           `json:"moved"` // the same tag has another build
	Change    version.Change `json:"change"`
	Note      string         `json:"note"`
	Error     string         `json:"error"`
}

func outdatedCommand(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "outdated [NAME]",
		Short: "List moved tags and newer versions",
		Long: `List the tags that have moved, and the newest patch, minor and major release of each
container image. It compares tags of the same form: 1.2-alpine with 1.3-alpine.

It takes logins and mirrors from image_remotes in the provider block of this folder.
It exits with 1 if it could not check an image.`,
		Example:           "  homelabops outdated\n  homelabops outdated shop --json",
		Args:              takes(0, 1),
		ValidArgsFunction: s.complete(1),
	}
	asJSON := jsonFlag(cmd)

	cmd.RunE = s.connected(func(ctx context.Context, on server, words []string) error {
		chosen, err := on.find(ctx, words...)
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
		if u.Moved {
			u.Note = strings.TrimSuffix("the tag has moved; "+u.Note, "; ")
		}
		name, _, _ := strings.Cut(u.Image, "@")
		rows = append(rows, []string{u.Name, u.Service, name, u.Available, string(u.Change), cmp.Or(u.Error, u.Note)})
	}
	return printTable(out, rows, nil)
}

// findUpdates asks for one image at a time, and leaves a registry alone once its limit is reached.
func (s server) findUpdates(ctx context.Context, chosen replicas) []update {
	all := []update{}
	limits := map[string]error{}
	chosen = chosen.where(func(r replica) bool { return r.IsContainerImage() && !app.IsAgent(r.Config) })
	for _, r := range slices.CompactFunc(chosen, func(a, b replica) bool { return a.Tags.App == b.Tags.App }) {
		name, database := stack.RunningImage(r.Config)
		name = cmp.Or(name, argument.PackedText(r.Config[app.KeyArguments], "image"))
		at, _ := image.RegistryName(name, s.Remotes)

		var found []update
		err := limits[at.Server]
		if err == nil {
			found, err = s.updatesOf(ctx, r, name, database)
		}
		if errors.Is(err, registry.ErrRateLimit) {
			limits[at.Server] = err
		}
		if err != nil {
			found = append(found, update{Error: "not checked: " + err.Error()})
		}

		for _, u := range found {
			u.Name = r.owner()
			u.Service = r.service()
			u.Image = name
			all = append(all, u)
		}
	}
	return all
}

func (s server) updatesOf(ctx context.Context, r replica, name string, database version.Database) (all []update, err error) {
	if name == "" {
		return nil, errors.New("its instance doesn't record the name of its image")
	}
	ref, _, err := plan.ResolveImage(name, s.Remotes)
	at, inRegistry := image.RegistryName(name, s.Remotes)
	hasOnlyDigest := ref.Tag == "" && ref.Digest != ""
	if err != nil || !inRegistry || hasOnlyDigest {
		return nil, err
	}
	kind, err := s.Engine.Types.Get(r.Tags.Type)
	if err != nil {
		return nil, err
	}
	rules := versionRules{ofType: kind.Type().Versions, ofDatabase: database.Policy()}
	at.Reference = ref.Tag
	source, _ := follow.SourceOf(s.Engine, name, kind)
	source.Name = at // with the tag in place of a digest

	if rules.isVersion(ref.Tag) {
		tags, err := s.Engine.Registry.Tags(ctx, at)
		if err != nil {
			return nil, err
		}
		all = rules.updatesAmong(ref.Tag, tags, func(tag string) time.Time { return source.Created(ctx, tag) })
	}
	if r.Tags.Digest == "" {
		return all, errors.New("its instance doesn't record which build of the tag it has")
	}

	present, latest, moved, err := source.Moved(ctx, r.Tags.Digest)
	if moved {
		u := rules.classify(cmp.Or(present.Version, r.Tags.Version), cmp.Or(latest.Version, ref.Tag))
		u.Available = latest.String()
		u.Moved = true
		all = slices.Insert(all, 0, u)
	}
	return all, err
}
