package plan

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Step is one step of a strategy. Its text appears in plans, logs and errors. Package rollout has a function for each step.
type Step struct {
	text    string // description, with %s for the instance name
	failure string // text after "could not" in errors; defaults to text
	old     bool   // the step acts on the old instance
	detail  bool   // the step is not shown in plans
}

// The steps.
var (
	CheckCluster   = Step{text: "check that %s can safely join its cluster", failure: "add %s to its cluster", detail: true}
	PrepareVolumes = Step{text: "prepare the volumes of %s", detail: true}
	CreateInstance = Step{text: "create %s"}
	StartInstance  = Step{text: "start %s"}
	JoinCluster    = Step{text: "join %s to its cluster", detail: true}
	GetHealthy     = Step{text: "wait until %s is healthy", failure: "bring up %s"}
	AnnounceNew    = Step{text: "send the address of %s to dependent Apps", detail: true}
	StopNew        = Step{text: "stop %s to change its temporary name to the final one"}
	RenameNew      = Step{text: "give %s its final name", detail: true}
	Promote        = Step{text: "promote %s (mark it as active)", failure: "promote %s"}
	SwitchTraffic  = Step{text: "switch traffic to %s", detail: true}
	Settle         = Step{text: "check that %s stays healthy", failure: "confirm that %s stays healthy", detail: true}

	LeaveOld    = Step{text: "switch traffic away from %s", old: true, detail: true}
	DrainOld    = Step{text: "drain %s", old: true, detail: true}
	StopOld     = Step{text: "stop %s", old: true}
	SnapshotOld = Step{text: "snapshot the volumes of %s", old: true}
	CopyOld     = Step{text: "copy the data of %s", old: true}
	SuspendOld  = Step{text: "release the volumes and addresses of %s", old: true, detail: true}
	DeleteOld   = Step{text: "delete %s", old: true}
)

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

// IsOld reports whether the step acts on the old instance.
func (s Step) IsOld() bool { return s.old }

// Instance returns how messages refer to the step's instance, such as "web-g1" or "the old instance db".
func (s Step) Instance(t Task) string {
	name := "instance " + t.Instance
	if t.Instance == "primary" { // placeholder from upgradeTexts: the primary's name is unknown at plan time
		name = t.Instance
	}
	switch {
	case s.old && t.Current != nil && t.Current.Name == t.Instance:
		return "the old " + name
	case s.old && t.Current != nil:
		return t.Current.Name
	case t.Current != nil && t.Current.Name == t.Instance:
		return "the new " + name
	}
	return t.Instance
}

// The steps of each strategy.
var (
	creation = []Step{PrepareVolumes, CreateInstance, StartInstance, JoinCluster, GetHealthy, Promote}
	addition = []Step{CheckCluster, PrepareVolumes, CreateInstance, StartInstance, JoinCluster, GetHealthy, Promote, SwitchTraffic, Settle}

	blueGreen = []Step{PrepareVolumes, CreateInstance, StartInstance, GetHealthy, Promote, SwitchTraffic, Settle, DrainOld, StopOld, DeleteOld}
	// blueGreenRenamed is blueGreen for an instance with a stable name. It stops both instances, because Incus can't rename a running
	// instance.
	blueGreenRenamed = []Step{
		PrepareVolumes, CreateInstance, StartInstance, GetHealthy, StopNew, LeaveOld, StopOld, RenameNew, StartInstance, GetHealthy, Promote, SwitchTraffic, Settle, DeleteOld,
	}
	// rolling is for the strategies Switchover, Drain and Quorum: the new instance joins the old one's cluster.
	rolling = []Step{
		CheckCluster, PrepareVolumes, CreateInstance, StartInstance, JoinCluster, GetHealthy, AnnounceNew, Promote, SwitchTraffic, Settle, DrainOld, DeleteOld,
	}
	// recreate creates the new instance before the old one stops, which shortens the downtime.
	recreate = []Step{
		PrepareVolumes, CreateInstance, LeaveOld, StopOld, SnapshotOld, SuspendOld, RenameNew, StartInstance, JoinCluster, GetHealthy, Promote, SwitchTraffic, Settle, DeleteOld,
	}
	// recreateLate creates the new instance after the old one has stopped. This is necessary if both use the same fixed address, or if a
	// volume has to be copied.
	recreateLate = []Step{
		PrepareVolumes, LeaveOld, StopOld, SnapshotOld, CopyOld, SuspendOld, CreateInstance, RenameNew, StartInstance, JoinCluster, GetHealthy, Promote, SwitchTraffic, Settle, DeleteOld,
	}
)

// RecreateLate returns the steps of a recreate update in which the old and the new instance can't both have their devices.
func RecreateLate() []Step { return slices.Clone(recreateLate) }

func (p Plan) stepsOf(t Task, want Rendered, forming bool) []Step {
	switch {
	case t.Action == Create && p.Class.Rolls() && !forming:
		return addition
	case t.Action == Create:
		return creation
	case t.Action != Replace:
		return nil
	}
	switch p.Strategy {
	case BlueGreen:
		if p.StableNames {
			return blueGreenRenamed
		}
		return blueGreen
	case Switchover, Drain, Quorum:
		return rolling
	case MajorUpgrade:
		return p.upgradeSteps()
	case Recreate:
		_, addresses := app.WithoutAddresses(want.Spec.Devices)
		if addresses || len(t.Data) > 0 {
			return recreateLate
		}
		return recreate
	}
	return nil // refused
}

// Steps describes what the plan does.
func (p Plan) Steps() []string {
	if p.Strategy == MajorUpgrade && p.Downtime != "" {
		return p.upgradeTexts()
	}
	var all []string
	for _, t := range p.Tasks {
		for _, i := range t.Discard {
			all = append(all, fmt.Sprintf("delete %s, left over from an earlier apply", i.Name))
		}
		switch t.Action {
		case Create, Replace:
			all = append(all, p.texts(t)...)
		case Update:
			all = append(all, fmt.Sprintf("update %s in place", t.Instance))
		case Start:
			if t.Restores() {
				all = append(all, fmt.Sprintf("restore the volumes of %s to their state before the interrupted update (data written since then is lost)", t.Current.Name))
			}
			all = append(all, "start "+t.Instance)
		case Remove:
			if t.Current != nil {
				all = append(all, "scale down: delete "+t.Current.Name)
			}
		}
	}
	return all
}

// texts describes a task for the plan: step by step for an update with downtime, otherwise in one line.
func (p Plan) texts(t Task) []string {
	if t.Action == Create {
		return []string{"create " + t.Instance}
	}
	if p.Downtime == "" {
		return []string{fmt.Sprintf("replace %s with %s", t.Current.Name, t.Instance)}
	}
	var all []string
	for _, s := range t.Steps {
		switch {
		case s.detail, s == SnapshotOld && !p.volumes, s == CopyOld && len(t.Data) == 0:
		case s == CopyOld:
			for _, data := range t.Data {
				all = append(all, "copy "+data.String())
			}
		default:
			all = append(all, s.Text(t))
		}
	}
	return slices.Compact(all)
}
