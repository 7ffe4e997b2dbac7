package plan

import (
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// stepInfo describes a step for plans, logs and errors.
type stepInfo struct {
	text    string      // description, with %s for the instance name
	failure string      // text after "could not" in errors; defaults to text
	words   string      // what `homelabops apply` shows; empty for nothing
	old     bool        // the step acts on the old instance
	detail  bool        // the step is not shown in plans
	upTo    Disposition // for a step of Back: the last fate that needs it
}

// Text says what the step does.
func (s Step) Text(t Task) string { return s.format(stepInfos[s].text, t) }

// Failure returns the text that follows "could not" in an error.
func (s Step) Failure(t Task) string {
	if stepInfos[s].failure == "" {
		return s.Text(t)
	}
	return s.format(stepInfos[s].failure, t)
}

func (s Step) format(text string, t Task) string { return fmt.Sprintf(text, s.Instance(t)) }

// LogFields returns the fields of its line in the log.
func (s Step) LogFields() map[string]any {
	if stepInfos[s].words == "" {
		return map[string]any{}
	}
	return app.Step(stepInfos[s].words)
}

// IsOld reports whether the step acts on the old instance.
func (s Step) IsOld() bool { return stepInfos[s].old }

// Instance returns how messages refer to the step's instance, such as "web-g1" or "the old instance db".
func (s Step) Instance(t Task) string {
	which := "the new "
	if stepInfos[s].old {
		which = "the old "
	}
	switch {
	case t.role != "":
		return which + t.role
	case t.Current == nil || t.Action == Update || t.Action == Start:
		return t.Instance
	case t.Current.Name == t.Instance:
		return which + "instance " + t.Instance
	case stepInfos[s].old:
		return t.Current.Name
	}
	return t.Instance
}

const inPlaceFailure = "update %s in place"

var stepInfos = map[Step]stepInfo{
	CheckCluster:   {text: "check that %s can safely join its cluster", failure: "add %s to its cluster", detail: true},
	PrepareMove:    {text: "prepare the move of the volumes of %s", failure: "prepare the volumes of %s", detail: true},
	PrepareVolumes: {text: "prepare the volumes of %s", detail: true},
	SnapshotFound:  {text: "snapshot the data that the volumes of %s already have", failure: "prepare the volumes of %s", detail: true},
	CreateInstance: {text: "create %s"},
	StartInstance:  {text: "start %s", words: "start"},
	JoinCluster:    {text: "join %s to its cluster", detail: true},
	GetHealthy:     {text: "wait until %s is healthy", failure: "bring up %s", words: "check its health"},
	AnnounceNew:    {text: "send the address of %s to dependent Apps", detail: true},
	StopNew:        {text: "stop %s to change its temporary name to the final one"},
	RenameNew:      {text: "give %s its final name", detail: true},
	Promote:        {text: "promote %s (mark it as active)", failure: "promote %s"},
	SwitchTraffic:  {text: "switch traffic to %s", detail: true, words: "serve"},
	Settle:         {text: "check that %s stays healthy", failure: "confirm that %s stays healthy", detail: true},

	CopyAhead:        {text: "make a first copy of the data of %s", old: true, detail: true},
	RouteAway:        {text: "switch traffic away from %s", old: true, detail: true},
	WithdrawOld:      {text: "take %s out of service", old: true, detail: true},
	DrainOld:         {text: "drain %s", old: true, detail: true, words: "drain the old version"},
	StopOld:          {text: "stop %s", old: true, words: "stop the old version"},
	SnapshotOld:      {text: "snapshot the volumes of %s", old: true, words: "take a restore point"},
	CopyOld:          {text: "copy the data of %s", old: true},
	SuspendOld:       {text: "release the volumes and addresses of %s", old: true, detail: true},
	RemoveOldMember:  {text: "remove %s from its cluster", old: true, detail: true},
	DeleteOld:        {text: "delete %s", old: true, words: "clean up"},
	DeleteOldVolumes: {text: "delete the volumes of %s", old: true, detail: true},

	ResizeVolumes: {text: "update the volumes of %s", failure: inPlaceFailure},
	RestoreName:   {text: "give %s its name again", failure: inPlaceFailure},
	Reload:        {text: "reload %s", failure: inPlaceFailure, words: "reload"},
	VerifyReload:  {text: "check that %s stays healthy after the reload", failure: "reload %s"},
	Configure:     {text: "update %s in place", words: "update in place"},
	StartStopped:  {text: "bring %s back into service", failure: inPlaceFailure},

	Demote:            {text: "demote %s (mark it as a candidate)", failure: "demote %s", upTo: Removed},
	StartOld:          {text: "start %s again", old: true, words: "roll back: start the old version"},
	AnnounceOld:       {text: "send the address of %s to dependent Apps", old: true, upTo: Removed},
	HandBack:          {text: "move the leadership of the cluster away from %s", upTo: Removed},
	RouteBack:         {text: "switch traffic away from %s", upTo: Removed, words: "roll back: serve the old version"},
	WithdrawNew:       {text: "take %s out of service", upTo: Removed},
	DrainNew:          {text: "drain %s", upTo: Removed},
	RemoveMember:      {text: "remove %s from its cluster", upTo: Removed},
	HaltNew:           {text: "stop %s", upTo: Removed, words: "roll back: stop the new version"},
	KeepData:          {text: "keep the data that %s has written", upTo: Removed},
	RestoreFound:      {text: "restore the data that %s found in its volumes", upTo: Removed, words: "roll back: restore the data"},
	ReleaseNew:        {text: "free the name, volumes and addresses of %s", upTo: Removed},
	RestoreData:       {text: "restore the data of %s", old: true, upTo: Removed, words: "roll back: restore the data"},
	ResumeOld:         {text: "start %s again with its name and addresses", failure: "start %s again", old: true, words: "roll back: start the old version"},
	RouteToOld:        {text: "switch traffic back to %s", old: true},
	DeleteSnapshot:    {text: "delete the snapshots and copies of the data of %s", old: true},
	DeleteNew:         {text: "delete %s", upTo: Removed},
	DeleteVolumes:     {text: "delete the volumes of %s", upTo: Removed},
	ReloadPrevious:    {text: "reload %s with its previous files", words: "roll back: reload the previous files"},
	ConfigurePrevious: {text: "restore the previous settings of %s", words: "roll back: restore the previous settings"},

	PrepareUpgrade:    {text: "prepare the upgrade of %s", old: true, detail: true},
	Rehearse:          {text: "rehearse the upgrade on a copy of the data of %s", old: true},
	StopStandbys:      {text: "stop the standbys of %s", old: true},
	StopWriter:        {text: "stop %s cleanly", old: true},
	UpgradeData:       {text: "copy the latest data from %s and upgrade the copy", old: true},
	SuspendCluster:    {text: "prevent %s and its standbys from starting", old: true, detail: true},
	AcceptClients:     {text: "let clients connect to %s"},
	DeleteUpgraded:    {text: "delete the instances that the upgrade of %s has created"},
	DeleteClones:      {text: "delete the copies of the data of %s"},
	RestartOldVersion: {text: "start the old version of %s again"},
	ClearRoles:        {text: "end the upgrade of %s"},
}
