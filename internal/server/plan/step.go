package plan

import (
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Step is one step of a strategy. Its text appears in plans, logs and errors. Package rollout has a function for each step.
type Step struct {
	text    string      // description, with %s for the instance name
	failure string      // text after "could not" in errors; defaults to text
	words   string      // what `homelabops apply` shows; empty for nothing
	old     bool        // the step acts on the old instance
	detail  bool        // the step is not shown in plans
	upTo    Disposition // for a step of Back: the last fate that needs it
}

// Text says what the step does.
func (s Step) Text(t Task) string { return s.format(s.text, t) }

// Failure returns the text that follows "could not" in an error.
func (s Step) Failure(t Task) string {
	if s.failure == "" {
		return s.Text(t)
	}
	return s.format(s.failure, t)
}

func (s Step) format(text string, t Task) string { return fmt.Sprintf(text, s.Instance(t)) }

// LogFields returns the fields of its line in the log.
func (s Step) LogFields() map[string]any {
	if s.words == "" {
		return map[string]any{}
	}
	return app.Step(s.words)
}

// IsOld reports whether the step acts on the old instance.
func (s Step) IsOld() bool { return s.old }

// Instance returns how messages refer to the step's instance, such as "web-g1" or "the old instance db".
func (s Step) Instance(t Task) string {
	which := "the new "
	if s.old {
		which = "the old "
	}
	switch {
	case t.role != "":
		return which + t.role
	case t.Current == nil || t.Action == Update || t.Action == Start:
		return t.Instance
	case t.Current.Name == t.Instance:
		return which + "instance " + t.Instance
	case s.old:
		return t.Current.Name
	}
	return t.Instance
}

// The steps that act on the new instance.
var (
	CheckCluster   = Step{text: "check that %s can safely join its cluster", failure: "add %s to its cluster", detail: true}
	PrepareMove    = Step{text: "prepare the move of the volumes of %s", failure: "prepare the volumes of %s", detail: true}
	PrepareVolumes = Step{text: "prepare the volumes of %s", detail: true}
	SnapshotFound  = Step{text: "snapshot the data that the volumes of %s already have", failure: "prepare the volumes of %s", detail: true}
	CreateInstance = Step{text: "create %s"}
	StartInstance  = Step{text: "start %s", words: "start"}
	JoinCluster    = Step{text: "join %s to its cluster", detail: true}
	GetHealthy     = Step{text: "wait until %s is healthy", failure: "bring up %s", words: "check its health"}
	AnnounceNew    = Step{text: "send the address of %s to dependent Apps", detail: true}
	StopNew        = Step{text: "stop %s to change its temporary name to the final one"}
	RenameNew      = Step{text: "give %s its final name", detail: true}
	Promote        = Step{text: "promote %s (mark it as active)", failure: "promote %s"}
	SwitchTraffic  = Step{text: "switch traffic to %s", detail: true, words: "serve"}
	Settle         = Step{text: "check that %s stays healthy", failure: "confirm that %s stays healthy", detail: true}
)

// The steps that act on the old instance.
var (
	CopyAhead        = Step{text: "make a first copy of the data of %s", old: true, detail: true}
	RouteAway        = Step{text: "switch traffic away from %s", old: true, detail: true}
	WithdrawOld      = Step{text: "take %s out of service", old: true, detail: true}
	DrainOld         = Step{text: "drain %s", old: true, detail: true, words: "drain the old version"}
	StopOld          = Step{text: "stop %s", old: true, words: "stop the old version"}
	SnapshotOld      = Step{text: "snapshot the volumes of %s", old: true, words: "take a restore point"}
	CopyOld          = Step{text: "copy the data of %s", old: true}
	SuspendOld       = Step{text: "release the volumes and addresses of %s", old: true, detail: true}
	RemoveOldMember  = Step{text: "remove %s from its cluster", old: true, detail: true}
	DeleteOld        = Step{text: "delete %s", old: true, words: "clean up"}
	DeleteOldVolumes = Step{text: "delete the volumes of %s", old: true, detail: true}
)

// The steps of an update in place.
var (
	ResizeVolumes = Step{text: "update the volumes of %s", failure: inPlaceFailure}
	RestoreName   = Step{text: "give %s its name again", failure: inPlaceFailure}
	Reload        = Step{text: "reload %s", failure: inPlaceFailure, words: "reload"}
	VerifyReload  = Step{text: "check that %s stays healthy after the reload", failure: "reload %s"}
	Configure     = Step{text: "update %s in place", words: "update in place"}
	StartStopped  = Step{text: "bring %s back into service", failure: inPlaceFailure}
)

const inPlaceFailure = "update %s in place"

// The steps of Back. Each looks at the instances first, and is skipped if it has nothing to do.
var (
	Demote         = Step{text: "demote %s (mark it as a candidate)", failure: "demote %s", upTo: Removed}
	StartOld       = Step{text: "start %s again", old: true, words: "roll back: start the old version"}
	AnnounceOld    = Step{text: "send the address of %s to dependent Apps", old: true, upTo: Removed}
	HandBack       = Step{text: "move the leadership of the cluster away from %s", upTo: Removed}
	RouteBack      = Step{text: "switch traffic away from %s", upTo: Removed, words: "roll back: serve the old version"}
	WithdrawNew    = Step{text: "take %s out of service", upTo: Removed}
	DrainNew       = Step{text: "drain %s", upTo: Removed}
	RemoveMember   = Step{text: "remove %s from its cluster", upTo: Removed}
	HaltNew        = Step{text: "stop %s", upTo: Destroyed, words: "roll back: stop the new version"}
	KeepData       = Step{text: "keep the data that %s has written", upTo: Destroyed}
	RestoreFound   = Step{text: "restore the data that %s found in its volumes", upTo: Destroyed, words: "roll back: restore the data"}
	ReleaseNew     = Step{text: "free the name, volumes and addresses of %s", upTo: Removed}
	RestoreData    = Step{text: "restore the data of %s", old: true, upTo: Destroyed, words: "roll back: restore the data"}
	ResumeOld      = Step{text: "start %s again with its name and addresses", failure: "start %s again", old: true, words: "roll back: start the old version"}
	RouteToOld     = Step{text: "switch traffic back to %s", old: true}
	DeleteSnapshot = Step{text: "delete the snapshots and copies of the data of %s", old: true}
	DeleteNew      = Step{text: "delete %s", upTo: Removed}
	DeleteVolumes  = Step{text: "delete the volumes of %s", upTo: Removed}

	ReloadPrevious    = Step{text: "reload %s with its previous files", words: "roll back: reload the previous files"}
	ConfigurePrevious = Step{text: "restore the previous settings of %s", words: "roll back: restore the previous settings"}
)
