package app

// Concern is what a warning puts at stake. A higher value is more urgent.
type Concern int

// The values of Concern.
const (
	NoConcern Concern = iota
	Risk              // the workload is less protected, or more exposed
	DataLoss          // data is deleted, overwritten or left behind
)

// The titles of the warnings that have a Concern. Terraform passes on only the title and the text of a warning, so a title is declared together
// with its concern, and the homelabops command finds the concern by ConcernOf.
var (
	WillRestoreTitle    = DataLoss.title("Data will be restored")
	RenamedEmptyTitle   = DataLoss.title("The renamed resource starts without data")
	NewEmptyTitle       = DataLoss.title("The new resource starts without data")
	OldCopyTitle        = DataLoss.title("Old copy is deleted")
	GivenUpTitle        = DataLoss.title("Node is given up")
	LostChangesTitle    = DataLoss.title("Changes to a file are lost")
	NotInFolderTitle    = DataLoss.title("Data is not copied to the folder")
	NotInVolumeTitle    = DataLoss.title("Data is not copied to the volume")
	WillStartEmptyTitle = DataLoss.title("Volume will start empty")
	StartsEmptyTitle    = DataLoss.title("Volume starts empty")
	NotRestoredTitle    = DataLoss.title("Data not restored")
	InterruptedTitle    = DataLoss.title("Interrupted update")
	GoneTitle           = DataLoss.title("Volume is gone")
	DeletedFileTitle    = DataLoss.title("Files are deleted")

	UnprotectedTitle = Risk.title("Protection is reduced")
	ExposedTitle     = Risk.title("More is exposed")
)

var concerns = map[string]Concern{}

func (c Concern) title(text string) string {
	concerns[text] = c
	return text
}

// ConcernOf returns the concern of the warnings with a title.
func ConcernOf(title string) Concern { return concerns[title] }
