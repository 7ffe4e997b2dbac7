package backup

import "context"

// Gap describes how a folder on the server differs from its backup. The agent reports it as JSON, whose names must not change between releases.
type Gap struct {
	Files        int   `json:"files"` // number of entries in the backup, not counting folders
	Bytes        int64 `json:"bytes"`
	Missing      int   `json:"missing"` // number of those entries whose path does not exist on the server
	MissingBytes int64 `json:"missing_bytes"`

	Differing int      `json:"differing"`          // number of paths whose size or file type differs from the backup
	Examples  []string `json:"examples,omitempty"` // the first few differing paths
}

// IsMostlyMissing reports whether more than half of the data is missing, measured in bytes, or in files if all files are empty.
func (g Gap) IsMostlyMissing() bool {
	if g.Bytes == 0 {
		return 2*g.Missing > g.Files
	}
	return 2*g.MissingBytes > g.Bytes
}

// Compare compares the server folder into which t would restore with that folder's backup. It has no timeout, because it examines every file.
func (a Agent) Compare(ctx context.Context, t Transfer) (gap Gap, err error) {
	err = a.query(ctx, &gap, "compare", t.toJSON())
	return gap, err
}
