package app

import (
	"encoding/base64"
	"encoding/json"
)

// maxImageConfig is the maximum size in bytes of the JSON in the tag KeyImageConfig. It is limited because Incus returns the tag with every list of
// instances.
const maxImageConfig = 32 << 10

// PackImageConfig encodes config as the value of KeyImageConfig. It returns "" if config is nil or too large.
func PackImageConfig(config *ImageConfig) string {
	text, err := json.Marshal(config)
	if config == nil || err != nil || len(text) > maxImageConfig {
		return ""
	}
	return base64.RawStdEncoding.EncodeToString(text)
}

// UnpackImageConfig is the inverse of PackImageConfig. It returns nil if packed is empty or invalid.
func UnpackImageConfig(packed string) *ImageConfig {
	var config ImageConfig
	text, err := base64.RawStdEncoding.DecodeString(packed)
	if err != nil || json.Unmarshal(text, &config) != nil || config.Digest == "" {
		return nil
	}
	return &config
}
