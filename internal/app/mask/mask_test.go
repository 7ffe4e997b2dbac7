package mask_test

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

func TestMaskHidesEachSpelling(t *testing.T) {
	t.Parallel()
	m := &mask.Mask{}
	m.Public("shop-db registry.example.net/postgres")
	m.Secret("TOKEN", "a \"b\"  c/d\n")
	m.Secret("key", "-----BEGIN KEY-----\nMIIEvQIBADAN\nuser=swordfish\n")
	m.Secret("PIN", "42")
	m.Variable("DB_PASSWORD", "hunter2", false)
	m.Variable("POSTGRES_PASSWORD", "postgres", true)
	m.Variable("AUTH_ENABLED", "true", true)
	m.Variable("KEY_FILE", "/run/secrets/key", true)
	m.Variable("DATABASE", "mysql://app:tiger99@db/app", false)
	m.Variable("SALT", "/k3Jx9QpL2mZ8vTa", true)
	m.Secret("settings", "user: a\npassword: correct-horse\n")
	m.Variable("OTHER", "from-the-env-file", true)
	m.Variable("GREETING", "from-the-compose-file", false)
	for text, want := range map[string]string{
		`a "b"  c/d, a "b" c/d, "a \"b\"  c/d"`:   `${TOKEN}, ${TOKEN}, "${TOKEN}"`,
		"a+%22b%22++c%2Fd aHVudGVyMg==":           "${TOKEN} ${DB_PASSWORD}==",
		"MIIEvQIBADAN, swordfish":                 "${key}, ${key}",
		"pin=42, port 4200":                       "pin=${PIN}, port 4200",
		"…nter2 is wrong, and so is hunte…":       "…${DB_PASSWORD} is wrong, and so is ${DB_PASSWORD}…",
		"/k3Jx9QpL2mZ8vTa correct-horse":          "${SALT} ${settings}",
		"hunter2hunter2":                          "${DB_PASSWORD}${DB_PASSWORD}",
		"postgres true /run/secrets/key":          "postgres true /run/secrets/key",
		"mysql://app:tiger99@db":                  "mysql://app:${DATABASE_PASSWORD}@db",
		"from-the-env-file from-the-compose-file": "${OTHER} from-the-compose-file",
	} {
		if got := m.Message(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

func TestASecretIsFoundAnywhereInAnEncodedText(t *testing.T) {
	t.Parallel()
	for _, secret := range []string{"s3cr", "hunter2?>~", strings.Repeat("correct-horse-", 9)} {
		m := &mask.Mask{}
		m.Secret("S", secret)
		for _, before := range []string{"", "a:", "me:", "user:", "admin:", "backups:"} {
			for _, after := range []string{"", "\n", "@db"} {
				raw := []byte(before + secret + after)
				standard := base64.StdEncoding.EncodeToString(raw)
				wrapped := regexp.MustCompile(`.{76}`).ReplaceAllString(standard, "$0\r\n")
				for _, text := range []string{standard, wrapped, base64.RawURLEncoding.EncodeToString(raw), hex.EncodeToString(raw)} {
					got := m.Message("Basic " + text)
					if rest := strings.Replace(got, "${S}", "", 1); rest == got || len(rest) > len("Basic ==")+2*len(before+after) {
						t.Errorf("%q becomes %q", text, got)
					}
				}
			}
		}
	}
}

func TestAMessageIsPlainText(t *testing.T) {
	t.Parallel()
	m := &mask.Mask{}
	m.Secret("S", "hunter2")
	for text, want := range map[string]string{
		"a\x1b[1;31mb\x1b[0m\r\n\tc":               "ab\n\tc",
		"a\x1bcb\x1b(0c\x1b7d":                     "abcd",
		"a\x1b]0;title\ab\x1b]8;;http://x\x1b\\c":  "abc",
		"a\x1bPq#0\x1b\\b\x1b]2;without an end\nc": "ab\nc",
		"a\u009b2Jb\u009d0;title\u009cc":           "abc",
		"a\x00\a\b\x0e\x7f\u202e\u2028b\x1b":       "ab",
		"a\x9bb → ü":                               "a�b → ü",
		"hun\x1b[1mter\x002":                       "${S}",
	} {
		if got := m.Message(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

func TestALongTextKeepsItsEndsAndNoPartOfASecret(t *testing.T) {
	t.Parallel()
	const secret = "canary-0123456789"
	m := &mask.Mask{}
	m.Secret("S", secret)
	m.Created("web")
	for _, filler := range []string{secret, "ü" + secret, secret + "\n"} {
		text := "first " + strings.Repeat(filler, 5000) + " last"
		for limit, got := range map[int]string{32 << 10: m.Message(text), 3000: m.Message(mask.Quote(m.In(t.Context()), "web", text))} {
			hasEnds := strings.HasPrefix(got, "first ") && strings.HasSuffix(got, " last")
			if len(got) > limit || !hasEnds || !utf8.ValidString(got) || strings.Contains(got, "cana") || strings.Contains(got, "6789") {
				t.Errorf("want at most %d bytes, but got %d: %.3000s", limit, len(got), got)
			}
		}
	}
}

func TestOnlyAnInstanceWithKnownSecretsIsQuoted(t *testing.T) {
	t.Parallel()
	m := &mask.Mask{}
	quotes := func(instance, want string) {
		t.Helper()
		m.Created("shop-web")
		if got := mask.Quote(m.In(t.Context()), instance, "output\n"); got != want {
			t.Errorf("%s: got %q, want %q", instance, got, want)
		}
	}

	quotes("web", mask.Withheld)
	m.Created("web")
	quotes("web", "output")
	m.Renamed("web-old", "web")
	quotes("web", mask.Withheld)

	m.LearnWith(func(_ context.Context, instance string) bool { return instance == "db" })
	quotes("db", "output")
	quotes("web", mask.Withheld)
}

func TestAGuessedSecretThatTurnsOutToBePublicIsShown(t *testing.T) {
	t.Parallel()
	m := &mask.Mask{}
	m.Variable("DB_NAME", "heimdall", true)
	m.Secret("PASSWORD", "paperless")
	for _, want := range []string{"${DB_NAME}-web ${PASSWORD}-web", "heimdall-web ${PASSWORD}-web"} {
		if got := m.Message("heimdall-web paperless-web"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		m.Public("heimdall-web", "paperless-web")
	}
}

func TestAWordOfOurOwnSentencesIsNotGivenAway(t *testing.T) {
	t.Parallel()
	const sentence = "Fix the cause and apply again. The instance is healthy, and keeps its volumes."
	for _, secret := range []string{"healthy", "volume", "instance"} {
		m := &mask.Mask{}
		m.Secret("S", secret)
		if got := m.Message(sentence + " S=" + secret); got != sentence+" S=${S}" {
			t.Errorf("%s: got %q", secret, got)
		}
		m.Created("shop-web")
		if got := mask.Quote(m.In(t.Context()), "shop-web", "+ mysqldump -p"+secret+"\n"+secret); strings.Contains(got, secret) || got == mask.Withheld {
			t.Errorf("%s: the output of a program becomes %q", secret, got)
		}
	}
}

func TestACommonWordIsHiddenOnlyAsAValue(t *testing.T) {
	t.Parallel()
	m := new(mask.Mask)
	m.Secret("PW", "secret")
	got := m.Message(`no service uses the secret PW of secrets_wo: PW=secret db://me:secret@db "secret" password: secret -p secret`)
	if want := `no service uses the secret PW of secrets_wo: PW=${PW} db://me:${PW}@db "${PW}" password: ${PW} -p ${PW}`; got != want {
		t.Errorf("got %s", got)
	}
}
