package connect

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
)

// base64Text matches text that may be a base64-encoded key, which must not appear in an error message.
var base64Text = regexp.MustCompile(`[A-Za-z0-9+/]{60}`)

// PEM resolves a setting that is either inline PEM or the path of a PEM file. Errors never quote the PEM, which may be a private key.
func PEM(text string) (string, error) {
	if text == "" || strings.Contains(text, "-----BEGIN") {
		return text, nil
	}
	content, err := os.ReadFile(text)
	var failed *fs.PathError
	switch {
	case errors.As(err, &failed) && (strings.ContainsAny(text, "\n\r") || base64Text.MatchString(text)):
		return "", errors.New("value is neither PEM text nor a path. If it is encoded in base64, use base64decode()")
	case errors.As(err, &failed):
		return "", fmt.Errorf("value is neither PEM text nor a readable file: %w", err)
	case err != nil:
		return "", err
	case !strings.Contains(string(content), "-----BEGIN"):
		return "", fmt.Errorf("file %s contains no PEM text", text)
	}
	return string(content), nil
}

// pemOrFingerprint is like PEM, but also accepts a certificate fingerprint: 64 hexadecimal digits, with or without colons.
func pemOrFingerprint(text string) (string, error) {
	digits := strings.ReplaceAll(text, ":", "")
	if len(digits) == 64 && strings.Trim(strings.ToLower(digits), "0123456789abcdef") == "" {
		return text, nil
	}
	return PEM(text)
}
