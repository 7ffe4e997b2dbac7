package backup

import "context"

// Gap says what a folder of the server lacks of a backup. Its JSON names are part of app.Format.
type Gap struct {
	Files        int   `json:"files"` // in the backup; all that is no folder
	Bytes        int64 `json:"bytes"`
	Missing      int   `json:"missing"` // those of Files that have nothing at their paths
	MissingBytes int64 `json:"missing_bytes"`

	Differing int      `json:"differing"`          // paths that have something of another size or kind than in the backup
	Examples  []string `json:"examples,omitempty"` // the first of these
}

// IsMost reports whether the folder lacks most of the data.
func (g Gap) IsMost() bool {
	if g.Bytes == 0 {
		return 2*g.Missing > g.Files
	}
	return 2*g.MissingBytes > g.Bytes
}

// Compare compares the target of a transfer with its backup. It has no time limit, because it looks at each file.
func (a Agent) Compare(ctx context.Context, t Transfer) (gap Gap, err error) {
	err = a.query(ctx, &gap, "compare", t.text())
	return gap, err
}
