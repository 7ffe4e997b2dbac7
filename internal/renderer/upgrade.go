package renderer

import (
	"context"
	"net"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Upgrader is implemented by Clustered App types that can convert their data for a new major version (see version.Compatibility). The engine
// converts a copy of the primary's volumes in a helper: a temporary instance that runs the new image and has no network.
type Upgrader interface {
	// CheckUpgrade finds the primary. It returns an error if the primary has state that an upgrade can't preserve. It must be
	// read-only, because it also runs during planning.
	CheckUpgrade(ctx context.Context, c Cluster) (Writer, error)
	// PrepareUpgrade copies the files needed for the upgrade from the primary to the helper. Both instances are running.
	PrepareUpgrade(ctx context.Context, u Upgrade) (Converter, error)
	// WithoutClients returns a copy of the App that has one server and rejects all clients. The engine must be able to update
	// that server to the original configuration in place.
	WithoutClients(a App) App
	// FinishUpgrade runs the final steps, which need no downtime. It returns messages about any manual steps, and must be idempotent.
	FinishUpgrade(ctx context.Context, machine Machine, a App, instance string) ([]string, error)
}

// Writer describes the primary, the instance that accepts writes.
type Writer struct {
	Peer
	Volume Volume // contains the data
	Bytes  uint64 // size of the data
}

// Upgrade is the input for PrepareUpgrade.
type Upgrade struct {
	App            App
	Writer, Helper string // names of the primary and of the temporary instance that upgrades the data
	Machine        Machine
	Log            func(ctx context.Context, message string, fields map[string]any)
	// Copy copies files and folders from the primary to the helper. paths maps each source to its destination.
	Copy func(ctx context.Context, paths map[string]string) error
	// Dial starts a command on the primary and connects to its stdin and stdout. Closing the connection ends the command.
	Dial func(ctx context.Context, post incus.ExecPost) (net.Conn, error)
	// Clone copies the primary's volumes, and starts the helper with the copies. Some storage drivers copy file by file, so the
	// result can be inconsistent if the primary is running.
	Clone func(ctx context.Context) error
}

// Converter upgrades a copy of the primary's data in a temporary instance. Each method must call Upgrade.Clone once.
type Converter interface {
	// Rehearse does a trial upgrade while the primary is running, and checks that the new version works with the result.
	Rehearse(ctx context.Context) error
	// Convert does the real upgrade after the primary has stopped. It returns an error if the shutdown was not clean.
	Convert(ctx context.Context) error
}

// OutputError is an error that carries the output of a failed program.
type OutputError struct {
	Message  string
	Instance string
	Output   string // may span several lines
}

func (e *OutputError) Error() string { return e.Message }
