package image

import (
	"encoding/base64"
	"encoding/json"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// maxConfig limits the size of app.KeyImageConfig, which is in each list of instances.
const maxConfig = 32 << 10

// packConfig returns the value of app.KeyImageConfig; empty for nil, and for a configuration that is too large.
func packConfig(config *app.ImageConfig) string {
	text, err := json.Marshal(config)
	if config == nil || err != nil || len(text) > maxConfig {
		return ""
	}
	return base64.RawStdEncoding.EncodeToString(text)
}

// unpackConfig returns nil unless a text is from packConfig.
func unpackConfig(packed string) *app.ImageConfig {
	var config app.ImageConfig
	text, err := base64.RawStdEncoding.DecodeString(packed)
	if err != nil || json.Unmarshal(text, &config) != nil || config.Digest == "" {
		return nil
	}
	return &config
}

// ConfigOf returns what the registry has said about the image of an instance; nil if that is unknown.
func ConfigOf(tags map[string]string) *app.ImageConfig { return unpackConfig(tags[app.KeyImageConfig]) }
