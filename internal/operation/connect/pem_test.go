package connect

import (
	"strings"
	"testing"
)

func TestErrorDoesNotQuoteAnEncodedKey(t *testing.T) {
	key := strings.Repeat("LS0tLS1CRUdJTiBF", 12)
	if _, err := PEM(key); err == nil || strings.Contains(err.Error(), key[:16]) {
		t.Errorf("got the error %v", err)
	}
}
