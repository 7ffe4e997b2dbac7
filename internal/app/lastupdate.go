package app

import (
	"encoding/json"
	"time"
)

// KeyLastUpdate is the instance tag that holds a LastUpdate, as JSON. A new instance doesn't inherit the tag.
const KeyLastUpdate = TagPrefix + "last-update"

// LastUpdate records that the most recent update was rolled back, or passed with a warning, so that `homelabops status` and `homelabops outdated` can
// report it later. Its JSON is stored on the server, and must stay compatible.
type LastUpdate struct {
	Time time.Time `json:"time"`
	// Image and Digest identify the build that was rolled back, or that was given up by returning to a restore point. Digest is set only if the
	// workload follows its image tag, that is, updates whenever the tag points to a new build.
	Image  string `json:"image,omitempty"`
	Digest string `json:"digest,omitempty"`
	// Doubt explains why the new version may be broken although the update has passed its checks.
	Doubt string `json:"doubt,omitempty"`
}

// LastUpdateOf returns the LastUpdate in an instance's configuration, or the zero value if there is none.
func LastUpdateOf(config map[string]string) (u LastUpdate) {
	if json.Unmarshal([]byte(config[KeyLastUpdate]), &u) != nil {
		return LastUpdate{}
	}
	return u
}

// String returns the value of KeyLastUpdate.
func (u LastUpdate) String() string {
	text, _ := json.Marshal(u) // can't fail for strings and a current time
	return string(text)
}
