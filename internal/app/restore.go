package app

import "strings"

// Keys of the tags about restore points.
const (
	KeyRestores    = TagPrefix + "restores"     // comma-separated upstream Apps whose data is part of the App's restore points
	KeyRestored    = TagPrefix + "restored"     // the restore point on whose data the instance first started, while restore_point names it
	KeyJournal     = TagPrefix + "journal"      // what a rollback of several Apps has to restore, as JSON; see package restore
	KeyJournalApps = TagPrefix + "journal-apps" // comma-separated Apps that KeyJournal concerns
	KeyReturn      = TagPrefix + "return"       // for the new cluster of an unfinished return: the restore point that the old one becomes
	KeyPoint       = TagPrefix + "point"        // for volumes: the restore point of a cluster to which the volume belongs
)

// Restores returns the upstream Apps whose data is part of the restore points of an instance's App.
func Restores(config map[string]string) []string {
	return strings.FieldsFunc(config[KeyRestores], func(r rune) bool { return r == ',' })
}
