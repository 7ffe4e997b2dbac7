package restore

import "testing"

func TestWhatARollbackDoesWithTheDataOfAFailedVersion(t *testing.T) {
	for _, c := range []struct {
		name string
		run  FailedRun
		want FailedDataAction
	}{
		{"an App's version has run", FailedRun{HasRun: true}, SaveFailedData},
		{"an App's version has served", FailedRun{HasRun: true, Served: true}, SaveFailedData},
		{"a stack's version has run", FailedRun{HasRun: true, Served: true, Joint: true}, SaveFailedData},
		{"it has never started", FailedRun{}, DiscardFailedData},
		{"the user has turned keep_failed_data off", FailedRun{HasRun: true, UserDiscards: true}, DiscardFailedData},
		{"it has run on a copy on another node", FailedRun{HasRun: true, OnOtherNode: true, Joint: true}, DiscardFailedData},

		// Apps and stacks differ only for data that a deleted predecessor has left.
		{"an App has failed its gate on inherited data", FailedRun{HasRun: true, Inherited: true}, SaveFailedData},
		{"an App has served on inherited data, and keeps it", FailedRun{HasRun: true, Inherited: true, Served: true}, LeaveFailedData},
		{"it keeps it even without keep_failed_data", FailedRun{HasRun: true, Inherited: true, Served: true, UserDiscards: true}, LeaveFailedData},
		{"a stack has served on inherited data, and restores it", FailedRun{HasRun: true, Inherited: true, Served: true, Joint: true}, SaveFailedData},
	} {
		if got := DecideFailedData(c.run); got != c.want {
			t.Errorf("%s: got action %d, want %d", c.name, got, c.want)
		}
	}
}
