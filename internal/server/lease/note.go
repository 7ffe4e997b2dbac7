package lease

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Note is a text that outlives an App. It is stored beside the locks, because that project stays when the App's is emptied or deleted.
type Note struct {
	Name        string // see NameOf
	Description string
	Text        string
}

// lockProjectsOf returns the projects that may have the notes of a project's Apps. A restricted client has only the second one, as in open.
func (l *Leases) lockProjectsOf(project string) []string {
	if l.Project != "" {
		return []string{l.Project}
	}
	return []string{DefaultProject, project}
}

func isOutOfReach(err error) bool {
	return errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrForbidden)
}

// ReadNote returns the text of a note, and the project that has it. Both are empty if there is none.
func (l *Leases) ReadNote(ctx context.Context, project, name string) (text, lockProject string, err error) {
	for _, lockProject := range l.lockProjectsOf(project) {
		profile, _, err := l.Profiles(lockProject).GetProfile(ctx, name)
		if isOutOfReach(err) {
			continue
		}
		if err != nil {
			return "", "", fmt.Errorf("could not read profile %s of project %q: %w", name, lockProject, err)
		}
		return profile.Config[app.KeyHistory], lockProject, nil
	}
	return "", "", nil
}

// WriteNote stores a note. lockProject is the one that ReadNote has returned.
func (l *Leases) WriteNote(ctx context.Context, project, lockProject string, n Note) (err error) {
	profile := incus.Profile{Name: n.Name, Description: n.Description, Config: map[string]string{app.KeyHistory: n.Text}}
	if lockProject != "" {
		return l.Profiles(lockProject).UpdateProfile(ctx, n.Name, profile, "")
	}

	for _, lockProject := range l.lockProjectsOf(project) {
		err = l.Profiles(lockProject).CreateProfile(ctx, profile)
		if !isOutOfReach(err) {
			break
		}
	}
	return err
}

// Stored is a profile with a note, or with a term of a lock.
type Stored struct {
	incus.Profile
	Held bool
}

// List returns the project that has the locks and the notes of a project's Apps, and all of them that it has, also those of other projects.
func (l *Leases) List(ctx context.Context, project string) (lockProject string, all []Stored, err error) {
	for _, lockProject := range l.lockProjectsOf(project) {
		profiles, now, err := l.Profiles(lockProject).GetProfilesAt(ctx)
		if isOutOfReach(err) {
			continue
		}

		for _, p := range profiles {
			expires, _ := time.Parse(time.RFC3339, p.Config[keyExpires]) // a note has none
			if p.Config[keyHolder] != "" || p.Config[app.KeyHistory] != "" {
				all = append(all, Stored{p, p.Config[keyReleased] != "true" && now.Before(expires)})
			}
		}
		return lockProject, all, err
	}
	return "", nil, nil
}
