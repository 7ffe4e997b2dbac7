package app

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"io"
	"strings"
)

// The provider stores a resource's Terraform arguments in the instance tag KeyArguments, so that an import or a data source can read them from the
// server. The tag's value is PackedFormat, followed by gzipped JSON in Base64.

// PackedFormat is the prefix of the value of KeyArguments for an App or an instance. The number is the Format (the version of the stored
// data) in which the encoding last changed. Format 0 used the same prefix.
const PackedFormat = "1:"

// UnpackArguments decodes the value of KeyArguments. The result is a JSON object with the fields "type" and "value", as in Terraform's protocol.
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
