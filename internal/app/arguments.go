package app

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"io"
	"strings"
)

// PackedFormat is the prefix of KeyArguments for an App or an instance. It names the Format that last changed it; format 0 has the same prefix.
const PackedFormat = "1:"

// UnpackArguments returns the JSON in KeyArguments. That is an object with the fields "type" and "value", as in Terraform's protocol.
func UnpackArguments(text string) ([]byte, error) {
	encoded, ok := strings.CutPrefix(text, PackedFormat)
	if !ok {
		return nil, fmt.Errorf("unknown format %.2q", text)
	}
	packed, err := base64.RawStdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, err
	}

	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}
