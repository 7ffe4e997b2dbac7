package mask_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/mask"
)

func TestMaskHidesEachSpelling(t *testing.T) {
	t.Parallel()
	m := &mask.Mask{Public: "shop-db registry.example.net/postgres"}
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
		if got := m.Text(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}
