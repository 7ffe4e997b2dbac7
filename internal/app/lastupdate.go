package app

import (
	"encoding/json"
	"time"
)

// KeyLastUpdate is a LastUpdate, as JSON. A new instance doesn't inherit it.
const KeyLastUpdate = TagPrefix + "last-update"

// LastUpdate tells `status` and `outdated` about an update that has not simply succeeded. Its JSON names are part of Format.
type LastUpdate struct {
	Time time.Time `json:"time"`
	// Image and Digest name the build that was rolled back, or left for a restore point. Only a followed tag has a digest.
	Image  string `json:"image,omitempty"`
	Digest string `json:"digest,omitempty"`
	// Doubt says why an update that has passed may be broken.
	Doubt string `json:"doubt,omitempty"`
}

// LastUpdateOf reads the tags of an instance. It returns zero if they have none.
func LastUpdateOf(config map[string]string) (u LastUpdate) {
	if json.Unmarshal([]byte(config[KeyLastUpdate]), &u) != nil {
		return LastUpdate{}
	}
	return u
}

// String returns the value of the tag.
func (u LastUpdate) String() string {
	text, _ := json.Marshal(u) // can't fail for strings and a time of today
	return string(text)
}
