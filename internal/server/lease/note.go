package lease

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file stores notes, which are records that must outlive an App, such as the history of its data. Like a lock, a note is an Incus profile.

// Note is a persistent record about an App. It is stored in the same project as the locks, because that project remains when the App's own project is
// emptied or deleted.
type Note struct {
	Name        string // the name of the profile, from NameOf
	Description string
	Text        string // stored in the config key app.KeyHistory
}

// lockProjectsOf returns the projects in which the locks and notes of a project's Apps may be stored, in order of preference. A restricted client
// can't access DefaultProject, and falls back to the App's own project.
func (l *Leases) lockProjectsOf(project string) []string {
	if l.Project != "" { // the user has configured a project for locks
		return []string{l.Project}
	}
	return []string{DefaultProject, project}
}

func isMissingOrForbidden(err error) bool {
	return errors.Is(err, incus.ErrNotFound) || errors.Is(err, incus.ErrForbidden)
}

// ReadNote returns the text of a note and the project in which it is stored. Both are empty if the note doesn't exist.
func (l *Leases) ReadNote(ctx context.Context, project, name string) (text, lockProject string, err error) {
	for _, lockProject := range l.lockProjectsOf(project) {
		profile, _, err := l.Profiles(lockProject).GetProfile(ctx, name)
		if isMissingOrForbidden(err) {
			continue
		}
		if err != nil {
			return "", "", fmt.Errorf("could not read profile %s of project %q: %w", name, lockProject, err)
		}
		return profile.Config[app.KeyHistory], lockProject, nil
	}
	return "", "", nil
}

// WriteNote stores a note. lockProject must be the project that ReadNote returned. If it is empty, the note is created.
func (l *Leases) WriteNote(ctx context.Context, project, lockProject string, n Note) (err error) {
	profile := incus.Profile{Name: n.Name, Description: n.Description, Config: map[string]string{app.KeyHistory: n.Text}}
	if lockProject != "" {
		return l.Profiles(lockProject).UpdateProfile(ctx, n.Name, profile, "")
	}

	for _, lockProject := range l.lockProjectsOf(project) {
		err = l.Profiles(lockProject).CreateProfile(ctx, profile)
		if !isMissingOrForbidden(err) {
			break
		}
	}
	return err
}

// Stored is a profile that stores either a note or one term of a lock.
type Stored struct {
	incus.Profile
	Held bool // the profile is a lock that is neither released nor expired
}

// List finds the project that stores the locks and notes of a project's Apps. It returns that project's name and all locks and notes in it, including
// those of other projects.
func (l *Leases) List(ctx context.Context, project string) (lockProject string, all []Stored, err error) {
	for _, lockProject := range l.lockProjectsOf(project) {
		profiles, now, err := l.Profiles(lockProject).GetProfilesAt(ctx) // now is the server's time
		if isMissingOrForbidden(err) {
			continue
		}

		for _, p := range profiles {
			expires, _ := time.Parse(time.RFC3339, p.Config[keyExpires]) // a note has no expiry time
			isLock, isNote := p.Config[keyHolder] != "", p.Config[app.KeyHistory] != ""
			if isLock || isNote {
				all = append(all, Stored{Profile: p, Held: p.Config[keyReleased] != "true" && now.Before(expires)})
			}
		}
		return lockProject, all, err
	}
	return "", nil, nil
}
