package recovery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file finds the places to which a group can write, but which are neither in its backups nor excluded from them (see backup.Undecided). It also
// writes the lines of configuration from which the user chooses.

// Question asks the user what becomes of one undecided place.
type Question struct {
	backup.Place
	CanList    bool // backup.folders accepts the place
	CanAdopt   bool // adopt_folders accepts it, if it is a folder
	IsDatabase bool // it holds the data of a well-known database
}

// Questions returns a Question for each undecided place of a group. databaseFolders lists the server folders in which a stack's databases keep their
// data.
func Questions(ctx context.Context, e *rollout.Engine, policy app.Backup, wants []plan.Request, databaseFolders []string) (all []Question, err error) {
	if policy.To == "" || len(wants) == 0 {
		return nil, nil
	}

	own, err := configuredPlaces(ctx, e, wants)
	if err != nil {
		return nil, err
	}
	ofUpstreams, err := upstreamPlaces(ctx, e, wants)
	if err != nil {
		return nil, err
	}
	kind, err := e.Types.Get(wants[0].App.Type)
	if err != nil {
		return nil, err
	}

	isCluster := plan.SourceOf(kind, wants[0].App) != nil // its backup has nothing but the volume with its data
	for _, p := range backup.Undecided(policy.Scope, append(own, ofUpstreams...)) {
		all = append(all, Question{
			Place: p, CanList: !isCluster && slices.Contains(own, p), CanAdopt: wants[0].App.IsService(), IsDatabase: slices.Contains(databaseFolders, p.Name),
		})
	}
	return all, nil
}

// configuredPlaces returns the places that the Apps get from their arguments and their profiles.
func configuredPlaces(ctx context.Context, e *rollout.Engine, wants []plan.Request) (all []backup.Place, err error) {
	for _, want := range wants {
		if len(want.ReplicaList()) == 0 {
			continue
		}

		devices := map[string]map[string]string{}
		for _, name := range renderer.Base(want.App, app.Identity{}).Profiles {
			profile, _, err := e.Incus.GetProfile(ctx, name)
			if errors.Is(err, incus.ErrNotFound) { // the same apply may create it, and then plans this group again
				continue
			}
			if err != nil {
				return nil, err
			}
			maps.Copy(devices, profile.Devices)
		}
		maps.Copy(devices, want.App.Devices)

		for _, v := range want.App.Volumes {
			delete(devices, v.Name)
		}
		all = append(all, backup.ExistingVolumes(want.App.Volumes)...)
		all = append(all, backup.WritablePlaces(devices, want.App.Container.Options.Shares)...)
	}
	return all, nil
}

// upstreamPlaces returns the places of the upstreams with restore = true, whose data is part of the group's backups.
func upstreamPlaces(ctx context.Context, e *rollout.Engine, wants []plan.Request) ([]backup.Place, error) {
	upstreams := wants[0].App.Owned()
	if len(upstreams) == 0 {
		return nil, nil
	}
	live, err := e.PointStore().ReadLive(ctx, "", upstreams...)
	return placesOf(live), err
}

func placesOf(live restore.Live) []backup.Place {
	return backup.PlacesOf(live.Instances, live.HasVolume)
}

// DescribeQuestions returns the text that names the undecided places, with the lines to choose from.
func DescribeQuestions(all []Question) string {
	var text strings.Builder
	text.WriteString("it can write to places that its backups lack. For each of them, add one of these lines to the resource, " +
		"or add the entry to the list that you already have. folders and exclude belong in backup.")
	for _, q := range all {
		fmt.Fprintf(&text, "\n\n  %s\n    %s", q.heading(), strings.Join(q.choices(), "\n    "))
	}
	return text.String()
}

func (q Question) heading() string {
	switch {
	case q.Kind == backup.DiskPlace:
		return fmt.Sprintf("The volume or disk %s, which the provider doesn't manage:", q.Name)
	case q.IsDatabase:
		return fmt.Sprintf("%s, with a database, which can't be read consistently from a folder:", q.Name)
	}
	return q.Name + ":"
}

// choices returns the lines of configuration that answer the question.
func (q Question) choices() (lines []string) {
	add := func(argument, entry, effect string) {
		lines = append(lines, fmt.Sprintf("%s = [%s] # %s", argument, compose.Quote(entry), effect))
	}

	// The plan can't see the server's files, so a name with a dot gets the lines for both a folder and a file.
	parent, condition := path.Dir(q.Name), ""
	mayBeFile := q.Kind == backup.FolderPlace && strings.Contains(path.Base(q.Name), ".")
	if mayBeFile {
		condition = "if it is a folder, "
	}

	if q.CanAdopt && q.Kind == backup.FolderPlace && q.Name != "/" {
		add("adopt_folders", q.Name, condition+"for data that only this stack uses: move it into a volume")
	}
	if q.CanAdopt && q.IsDatabase && parent != "/" { // an empty entry of adopt_folders counts as a disk that isn't mounted
		add("adopt_folders", parent, "the same if it is still empty; this adopts all of the stack's folders there")
	}
	if q.CanList && !q.IsDatabase && q.Kind != backup.DiskPlace && q.Name != "/" {
		add("folders", q.Name, condition+"for other files, but no database: back it up where it is")
		if mayBeFile && parent != "/" {
			add("folders", parent, "if it is a file: back up its folder")
		}
	}
	add("exclude", q.Name, "don't back it up")
	return lines
}
