package app

import (
	"encoding/base64"
	"encoding/json"
)

// maxImageConfig limits the size of KeyImageConfig, which is in each list of instances.
const maxImageConfig = 32 << 10

// PackImageConfig returns the value of KeyImageConfig; empty for nil, and for a configuration that is too large.
func PackImageConfig(config *ImageConfig) string {
	text, err := json.Marshal(config)
	if config == nil || err != nil || len(text) > maxImageConfig {
		return ""
	}
	return base64.RawStdEncoding.EncodeToString(text)
}

// UnpackImageConfig returns nil unless a text is from PackImageConfig.
func UnpackImageConfig(packed string) *ImageConfig {
	var config ImageConfig
	text, err := base64.RawStdEncoding.DecodeString(packed)
	if err != nil || json.Unmarshal(text, &config) != nil || config.Digest == "" {
		return nil
	}
	return &config
}
