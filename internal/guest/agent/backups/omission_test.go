package backups

import (
	"fmt"
	"testing"
)

func TestMetadataNeverKeepsContentBack(t *testing.T) {
	const (
		end    = `{"message":"Fatal: There were 2 errors\n"}`
		ntacl  = "xattr.LSet /restore/a b.jpg security.NTACL: operation not permitted"
		acl    = "xattr.LSet /restore/a system.posix_acl_access: invalid argument"
		failed = "failed"
	)
	for _, c := range []struct {
		messages []string
		want     string
	}{
		{[]string{ntacl}, "[/0: the attribute security.NTACL] [] security.NTACL"},
		{[]string{acl, ntacl}, "[/0: the attribute system.posix_acl_access /1: the attribute security.NTACL] [] security.NTACL"},
		{[]string{"xattr.LSet /restore/a user.my tag: no space left on device"}, "[/0: the attribute user.my tag] [] user.my tag"},
		{[]string{"xattr.LSet /restore/a security.capability: invalid argument"}, "[/0: the attribute security.capability] [] "},
		{[]string{"mknod /restore/null: operation not permitted"}, "[/0: the device or pipe itself] [] "},
		{[]string{"lchown /restore/too short: invalid argument"}, "[/0: its owner] [] "},
		{[]string{"chmod /restore/a: operation not permitted"}, "[/0: its mode] [] "},
		{[]string{`failed to restore timestamp of "/restore/a": invalid argument`}, "[/0: its times] [] "},
		{[]string{ntacl, "ciphertext verification failed"}, "[/0: the attribute security.NTACL] [/1] security.NTACL"},
		{[]string{ntacl, "write /restore/b: no space left on device"}, failed},
		{[]string{"open /restore/a: operation not permitted"}, failed},
		{[]string{"lchown /restore/a: input/output error"}, failed},
	} {
		var lines []string
		for n, message := range c.messages {
			lines = append(lines, fmt.Sprintf(`{"error":{"message":%q},"item":"/%d"}`, message, n))
		}
		if hear(lines...).restoredAllPossible() {
			t.Errorf("%q: a restore that is killed counts as complete", c.messages)
		}

		got := failed
		if m := hear(append(lines, end)...); m.restoredAllPossible() {
			got = fmt.Sprintf("%v %v %s", m.omitted, m.damagedFiles(), nextExcludedAttribute(m.omitted))
		}
		if got != c.want {
			t.Errorf("%q: got %q, want %q", c.messages, got, c.want)
		}
	}
}
