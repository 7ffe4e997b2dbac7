package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/files"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// operand is the source or destination of cp: either a local path or NAME[/SERVICE]:PATH.
type operand struct {
	nameAndService []string // NAME and optionally SERVICE; nil for a local path
	path           string
}

var remoteOperand = regexp.MustCompile(`(?s)^(\w[\w.-]*(?:/[\w.-]+)?):(.*)$`)

// parseOperand parses an argument of cp. A path with a Windows drive letter is local, despite its colon.
func parseOperand(text string) operand {
	match := remoteOperand.FindStringSubmatch(text)
	if match == nil || filepath.VolumeName(text) != "" {
		return operand{path: filepath.ToSlash(text)}
	}
	return operand{strings.Split(match[1], "/"), "/" + strings.TrimPrefix(match[2], "/")}
}

func (p operand) isLocal() bool { return p.nameAndService == nil }

// copyJob holds the arguments and flags of one run of cp.
type copyJob struct {
	from, to        operand
	backupID, index string // the flags --backup and --index (which replica)
	stderr          io.Writer
}

func cpCommand(s *serverOptions) *cobra.Command {
	var c copyJob
	cmd := &cobra.Command{
		Use:   "cp SOURCE DESTINATION",
		Short: "Copy a file or a folder to or from a service, or out of a backup",
		Long: `Copy a file or a folder to or from a service, also a stopped one.

Write STACK/SERVICE:PATH, or NAME:PATH for an App or an instance. FOLDER/. is the
content of a folder. Each file gets its name only when it is complete.

With --backup, the stack needn't exist any more.

A file from a backup keeps its owner, and so does a file that is replaced. Others
go to the service's user, or if that is root, to the owner of their folder.`,
		Example: `  homelabops cp notes.txt shop/web:/data/
  homelabops cp shop/web:/data/photos .
  homelabops cp --backup latest shop/web:/data/a.jpg shop/web:/data/`,
		Args: argsBetween(2, 2),
		PreRunE: func(cmd *cobra.Command, arguments []string) error {
			c.from = parseOperand(arguments[0])
			c.to = parseOperand(arguments[1])
			c.stderr = cmd.ErrOrStderr()
			return c.validate()
		},
		RunE: s.withServer(func(ctx context.Context, on server, _ []string) error { return c.run(ctx, on) }),
	}
	cmd.Flags().StringVar(&c.backupID, "backup", "", "take the source from the backup with this `ID`, or from the \"latest\"")
	cmd.Flags().StringVar(&c.index, "index", "", indexUsage)
	return cmd
}

func (c copyJob) validate() error {
	switch paths := []string{c.from.path, c.to.path}; {
	case slices.Contains(paths, ""), slices.Contains(paths, "-"):
		return errors.New("cp needs two paths. For a stream, use `homelabops exec` with cat or tar")
	case c.backupID != "" && c.from.isLocal():
		return errors.New("with --backup, write the source as STACK/SERVICE:PATH")
	case c.backupID == "" && c.from.isLocal() == c.to.isLocal():
		return errors.New("write one side as STACK/SERVICE:PATH, and the other as a local path. Begin a local name that has a colon with ./")
	}
	return nil
}

// run performs the copy. The workload is locked while files of its instance are read or written; reading a backup needs no lock.
func (c copyJob) run(ctx context.Context, on server) error {
	if c.backupID == "" && c.to.isLocal() {
		return c.whileLocked(ctx, on, c.from, func(ctx context.Context, r replica) error {
			instance := files.OpenInstance(ctx, on.Client, r.Instance, nil) // nil: read-only
			defer instance.Close()
			return c.copy(ctx, files.SourceAt(instance, c.from.path), files.Local())
		})
	}

	// In the remaining cases, the source is local or in a backup.
	source, err := c.source(ctx, on)
	if err != nil {
		return err
	}
	if c.to.isLocal() {
		return c.copy(ctx, source, files.Local())
	}
	return c.whileLocked(ctx, on, c.to, func(ctx context.Context, r replica) error {
		if r.app.WasInterrupted() && !r.app.Halted() { // halted means stopped on purpose, with running = false
			return fmt.Errorf("nothing was copied: an update of %s is unfinished, and its rollback could undo the copy. Apply first", r.workloadName())
		}
		user, err := on.accountOf(ctx, r, r.processUser())
		if err != nil {
			return err
		}

		instance := files.OpenInstance(ctx, on.Client, r.Instance, &user)
		defer instance.Close()
		return c.copy(ctx, source, instance)
	})
}

func (c copyJob) copy(ctx context.Context, from files.Source, to files.Side) error {
	notes, err := files.Copy(ctx, from, to, c.to.path)
	for _, note := range notes {
		fmt.Fprintln(c.stderr, note)
	}
	return err
}

// source returns the source of a copy from the local machine or from a backup.
func (c copyJob) source(ctx context.Context, on server) (files.Source, error) {
	if c.from.isLocal() {
		return files.SourceAt(files.Local(), c.from.path), nil
	}

	backups, subject, err := on.backupsOfOperand(ctx, c.from, c.index)
	if err != nil {
		return files.Source{}, err
	}

	entryPrefix := app.BackupPoint("") // `homelabops history` lists a backup as "backup.ID", so that form is accepted too
	found, err := backups.Open(ctx, strings.TrimPrefix(c.backupID, entryPrefix), subject)
	if err != nil {
		return files.Source{}, err
	}
	fmt.Fprintf(c.stderr, "Reading backup %s of %s (%s).\n", found.ID, backup.When(found.Time), found.Outcome())
	if excluded := found.Manifest.Excluded(); len(excluded) > 0 {
		fmt.Fprintf(c.stderr, "It was made without: %s.\n", strings.Join(excluded, ", "))
	}

	source, err := found.Source(ctx, c.from.path)
	if source.LinkTarget != "" {
		fmt.Fprintf(c.stderr, "%s is a link to %s, and is copied as a link.\n", files.Quote(c.from.path), files.Quote(source.LinkTarget))
	}
	return source, err
}

// whileLocked locks the workload that an operand names, and calls use with its replica.
//
// It fails if an apply is in progress, because a rollback would undo the copy. An apply or a backup that starts later waits for the lock. Downloads
// need the lock too, because Incus doesn't finish stopping an instance while one of its files is being read.
func (c copyJob) whileLocked(ctx context.Context, on server, target operand, use func(context.Context, replica) error) error {
	r, err := on.findReplica(ctx, target.nameAndService, c.index)
	if err != nil {
		return err
	}

	owner := r.workloadName()
	leases := *on.Engine.Leases
	leases.Awaited = true // other runs wait for this copy instead of failing
	leases.Wait = 0       // fail at once if an apply holds the lock; a holder with Awaited, such as a backup, is still waited for
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	// Every workload (the "owner") has a lock, which is stored as a lease. An App outside a stack has a second lock, which is named after the App.
	locks := []string{lease.OfOwner(owner)}
	if isStandaloneApp := owner == r.Tags.App; isStandaloneApp {
		locks = append(locks, owner)
	}
	for _, name := range locks {
		waitNotice := time.AfterFunc(10*time.Second, func() { fmt.Fprintf(c.stderr, "Waiting for a backup or another copy of %s.\n", owner) })
		held, err := leases.Take(ctx, on.Project, name, rand.Text())
		waitNotice.Stop()
		if errors.Is(err, lease.ErrHeld) {
			return fmt.Errorf("nothing was copied: an apply is changing %s. Try again when it has ended", owner)
		}
		if err != nil {
			return fmt.Errorf("could not %w", err)
		}

		held.Keep(ctx, cancel) // renews the lock in the background, and cancels the copy if the lock is lost

		// Forget releases a lock and deletes its record. The record of an App's lock must stay: it numbers the lock's successive holders, and the
		// App's instances refer to those numbers.
		release := held.Forget
		if name == r.Tags.App {
			release = held.Release
		}
		defer func() { _ = release(context.WithoutCancel(ctx)) }() // if this fails, the lock expires
	}

	// Look up the replica again, because an apply may have replaced its instance just before the lock was taken.
	if r, err = on.findReplica(ctx, target.nameAndService, c.index); err != nil {
		return err
	}
	return use(ctx, r)
}
