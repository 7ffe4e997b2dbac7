package app

// Source tells an agent how to back up an App whose instances form a cluster, so that the agent needn't know the App types.
// Its JSON names are part of Format.
type Source struct {
	Command []string `json:"command"`        // exits with 0 in a member that has all acknowledged writes
	Volume  string   `json:"volume"`         // the KeyVolume of the volume with the data
	Logs    string   `json:"logs,omitempty"` // the folder of a write-ahead log in that volume; one element may be "*"
}
