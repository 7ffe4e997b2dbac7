package app

import "strings"

// A restore point holds the images and data of one or several Apps at one moment. The user "returns" to it by setting the argument restore_point. An
// upstream is an App that another App depends on, such as its database.

// Keys of the tags that concern restore points.
const (
	// KeyRestores lists the upstream Apps whose data is included in the App's restore points, separated by commas.
	KeyRestores = TagPrefix + "restores"
	// KeyRestored names the restore point whose data the instance first started on. It is kept as long as restore_point names that point.
	KeyRestored = TagPrefix + "restored"
	// KeyJournal records what a rollback of several Apps has to restore, as JSON; see package restore.
	KeyJournal = TagPrefix + "journal"
	// KeyJournalApps lists the Apps that KeyJournal concerns, separated by commas.
	KeyJournalApps = TagPrefix + "journal-apps"
	// KeyPendingReturn is set on the new members of a cluster (such as PostgreSQL) while its return to a restore point is unfinished. It doesn't name that
	// restore point, but the new one that will preserve the data of the cluster that is being replaced.
	KeyPendingReturn = TagPrefix + "return"
	// KeyPoint is set on a volume that is part of a cluster's restore point, and describes that restore point.
	KeyPoint = TagPrefix + "point"
)

// RestoreUpstreams returns the names of the upstream Apps in an instance's tag KeyRestores.
func RestoreUpstreams(config map[string]string) []string {
	return strings.FieldsFunc(config[KeyRestores], func(r rune) bool { return r == ',' })
}
