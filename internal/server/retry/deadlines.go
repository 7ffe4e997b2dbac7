package retry

import (
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file has the fixed limits and pauses of a rollout. Package lease has its own.

// Timeouts for whole steps. Individual requests and operations have shorter timeouts.
const (
	// CleanupTimeout is the timeout for a rollback, or for the cleanup after a traffic switch. It is long because some storage drivers copy the
	// whole volume to take or restore a snapshot: a terabyte at 100 MB/s takes three hours.
	CleanupTimeout = 4 * time.Hour
	// DownloadTimeout is how long downloads may hold up the default timeout of a creation. Incus 7.0 reports no progress for container images.
	DownloadTimeout = 4 * time.Hour
	// CancelGrace is how long a cancelled destroy may take to finish the deletions in progress.
	CancelGrace = 5 * time.Minute
	// SwitchTimeout is the timeout for steps that must not be interrupted, such as a promotion, a stop or a rename.
	SwitchTimeout = 2 * time.Minute
	// ReadBackTimeout is the timeout for reading an App after an apply.
	ReadBackTimeout = time.Minute
	// FollowersTimeout is the timeout for updating all Apps that depend on the changed App.
	FollowersTimeout = 10 * time.Minute
	// RollbackRetryTimeout is how long a rollback is retried if the server fails.
	RollbackRetryTimeout = 2 * time.Minute
	// RollbackHealthTimeout is the minimum time that a rollback gives an old instance to become healthy again.
	RollbackHealthTimeout = 2 * time.Minute
	// ReloadTimeout is how long an instance may take to be healthy after a reload. It is short, because the instance still gets requests.
	ReloadTimeout = 10 * time.Second
)

// Limits of single operations.
const (
	// OperationTimeout is the timeout for any instance operation except creation.
	OperationTimeout = 5 * time.Minute
	// StopTimeout is the default of stop_timeout: how long to wait for a clean stop before forcing it.
	StopTimeout = 10 * time.Second
	// CleanStopTimeout is the timeout for a stop that must not be forced. It gives a database time to flush its cache.
	CleanStopTimeout = 4 * time.Minute
	// VMStopTimeout is StopTimeout for a virtual machine, which loses unwritten data in a forced stop.
	VMStopTimeout = time.Minute
	// DeleteTimeout is how long a deletion waits for a busy instance or volume.
	DeleteTimeout = time.Minute
	// ForwardTimeout is how long the creation of a network forward waits for a busy bridge.
	ForwardTimeout = 15 * time.Second
	// LateResponse is how long to wait for an instance or volume to appear if the response to the create request was lost.
	LateResponse = 10 * time.Second
	// StateTimeout is how long to keep polling an instance after a failed start or stop request. An earlier request may still be in progress.
	StateTimeout = 3 * time.Second
	// RestartGrace is how long a health check tolerates a stopped instance, which may just be restarting.
	RestartGrace = 2 * time.Second
	// FirstBootGrace is RestartGrace for a new virtual machine. The agent of Incus reboots it once if its image has cloud-init.
	FirstBootGrace = time.Minute
	// RestartTimeout is how long Incus may show an instance as stopped while it restarts the instance after a crash.
	RestartTimeout = 5 * time.Second
	// LeaseTimeout is how long a running container image may lack an address. Incus 7.0.2 asks for one for 30 s, and starts the container after 5.
	LeaseTimeout = 25 * time.Second
	// NeighbourTimeout is how long an App waits for another one of its group, which may in turn be waiting for it.
	NeighbourTimeout = 5 * time.Second
	// GuessTimeout is how long the first instance of an App may take to listen on a port that the provider has guessed.
	GuessTimeout = time.Minute
	// AgentTimeout is how long to wait for the agent of a virtual machine that may have none.
	AgentTimeout = 90 * time.Second
	// SetupGrace is how long the software may take to start if cloud-init could not install all packages.
	SetupGrace = 30 * time.Second
	// ShortCheckTimeout is the timeout for one health check after upstream addresses change, and for reading a failed instance's output.
	ShortCheckTimeout = 5 * time.Second
	// OutputTimeout is the time for reading the output of a failed instance. It has the cause, so a busy server gets longer than for a check.
	OutputTimeout = 30 * time.Second
	// PagesTimeout is how long a plan waits for all pages, and a finished rollout for each. A plan that has their recorded answers waits for KnownPagesTimeout.
	PagesTimeout      = 3 * time.Second
	KnownPagesTimeout = time.Second
	// ReconnectTimeout is how long the page of a service that has kept running may be broken before that service is restarted.
	ReconnectTimeout = 10 * time.Second
	// BackendGrace is how long after its start an instance behind a proxy may still be the cause of that proxy's errors.
	BackendGrace = 30 * time.Second
	// UnwatchedStart is how long an instance may fail its own check before the counters of its group are read. Most need less.
	UnwatchedStart = 30 * time.Second
	// ConnectionsTimeout is the timeout for counting an instance's connections, in case its node doesn't respond.
	ConnectionsTimeout = 10 * time.Second
	// RecoveryTimeout is how long a plan may spend inspecting the members of a cluster that is down.
	RecoveryTimeout = 20 * time.Second
	// LateForward is the period after a traffic switch during which a busy server may still apply outdated network forwards.
	LateForward = 500 * time.Millisecond
	// LockCheckTimeout is the timeout for checking that this apply still holds the lock.
	LockCheckTimeout = 30 * time.Second
)

// Pauses between retries and between checks.
const (
	// RetryDelay is the pause after a temporary error.
	RetryDelay = 2 * time.Second
	// BusyDelay is the pause after the server said that it is busy.
	BusyDelay = 500 * time.Millisecond
	// FileServerDelay is the pause before another attempt to write a file to an instance. Incus 6.0.4 runs a file server for each instance
	// and stops it after 15 s without requests. While it shuts down, all requests fail.
	FileServerDelay = incus.FileServerExit
	// PollInterval is the pause between checks of background work on the server.
	PollInterval = time.Second
	// ExitDelay is the pause between a request to stop and the first look for the end of the last process.
	ExitDelay = 100 * time.Millisecond
	// FirstCheckDelay is the pause before the first health check. A container that has just started has no address yet.
	FirstCheckDelay = 75 * time.Millisecond
	// CheckInterval caps the health check interval until the first check passes.
	CheckInterval = 500 * time.Millisecond
	// DowntimeCheckInterval replaces CheckInterval while a replica is down, until DowntimeCheckFor has passed.
	DowntimeCheckInterval = 100 * time.Millisecond
	DowntimeCheckFor      = 10 * time.Second
	// MaxPageInterval is the longest pause between two requests for a page that has failed.
	MaxPageInterval = 5 * time.Second
	// DrainInterval and MaxDrainInterval are the shortest and the longest pause between checks of open connections.
	DrainInterval    = 500 * time.Millisecond
	MaxDrainInterval = 5 * time.Second
)
