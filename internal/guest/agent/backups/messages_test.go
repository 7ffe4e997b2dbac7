package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func hear(lines ...string) *messages {
	m := &messages{maxRetryDelay: time.Hour, failedFiles: map[string]bool{}}
	for _, line := range lines {
		_ = m.add(line) // no line here is a reason to give up
	}
	return m
}

func TestMessagesOfResticGetTheirCause(t *testing.T) {
	for line, want := range map[string]string{
		`Stat(<config/>) returned error, retrying after 1s: tls: x509: certificate signed by unknown authority`: "RESTIC_CACERT",
		"tls: failed to verify certificate: x509: certificate is valid for nas, not nas.lan":                    "not valid for its name",
		`subprocess ssh: Load key "/root/.ssh/id_ed25519": error in libcrypto`:                                  "can't read the key",
		"subprocess ssh: root@nas: Permission denied (publickey,password).":                                     "refuses the user",
		"Save(<data/01>) failed: unexpected HTTP response (507): 507 Insufficient Storage":                      "is full",
		"write /tmp/restic-temp-pack-1: no space left on device":                                                "<nil>",
	} {
		if got := fmt.Sprint(hear(line).cause); !strings.Contains(got, want) {
			t.Errorf("%s: the cause is %q, want %q", line, got, want)
		}
	}
}

func TestOnlyStoredDataCountsAsDamage(t *testing.T) {
	failure := func(file, why string) string { return fmt.Sprintf(`{"error":{"message":%q},"item":%q}`, why, file) }
	const end = `{"message":"Fatal: There were 2 errors\n"}`
	broken := failure("/a: b", "decrypting blob <data/01> from 02 failed: ciphertext verification failed")
	for name, c := range map[string]struct{ lines, want []string }{
		"a changed pack":           {[]string{broken, failure("/a: b", "lchown: operation failed"), end}, []string{"/a: b"}},
		"a missing pack":           {[]string{failure("/c", "<data/01> does not exist"), end}, []string{"/c"}},
		"also a lost connection":   {[]string{broken, failure("/c", "circuit breaker open for file <data/01>"), end}, nil},
		"also a full target":       {[]string{broken, failure("/c", "write: no space left on device"), end}, nil},
		"a restore that is killed": {[]string{broken}, nil},
	} {
		if got := hear(c.lines...).damagedFiles(); !slices.Equal(got, c.want) {
			t.Errorf("%s: the damaged files are %q, want %q", name, got, c.want)
		}
	}
}
