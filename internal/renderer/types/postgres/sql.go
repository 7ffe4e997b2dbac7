package postgres

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"path"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file runs SQL statements and PostgreSQL's programs inside an instance.

// asOwnerProgram is a Python script that runs its arguments as osUser. Every image with Patroni has Python, but not every image has su.
const asOwnerProgram = `import os, pwd, sys
user = pwd.getpwnam("` + osUser + `")
os.setgid(user.pw_gid)
os.setuid(user.pw_uid)
os.chdir("/")
os.execv(sys.argv[1], sys.argv[1:])`

// asOwner returns a command that runs one of PostgreSQL's programs as the owner of the data, whom the server trusts as its superuser.
func asOwner(a renderer.App, program string, arguments ...string) []string {
	return append([]string{"python3", "-c", asOwnerProgram, path.Join(a.Params.String("bin_dir"), program)}, arguments...)
}

// psql returns a psql command that connects as the superuser, through the Unix socket in folder.
func psql(a renderer.App, folder string, arguments ...string) []string {
	login := []string{"-XAtqw", "-v", "ON_ERROR_STOP=1", "-h", folder, "-p", strconv.Itoa(a.Params.Int("port")), "-U", superuser, "-d", "postgres"}
	return asOwner(a, "psql", append(login, arguments...)...)
}

// sql runs statements on a server that Patroni manages. They must be safe to repeat. Commits don't wait for a standby, because there may be none yet. what
// describes the action for error messages.
func (i inside) sql(ctx context.Context, a renderer.App, what, statements string) error {
	const settings = "set synchronous_commit = local; set default_transaction_read_only = off; set statement_timeout = '1min';\n"
	_, err := i.run(ctx, what, psql(a, socketDir), settings+statements)
	return err
}

// scramVerifier returns the SCRAM hash that PostgreSQL stores for a password (RFC 7677). Statements use it instead of the password, because they may appear
// in the server's log.
func scramVerifier(password string) (string, error) {
	const iterations = 4096
	salt := []byte(rand.Text())
	salted, err := pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
	if err != nil {
		return "", fmt.Errorf("could not hash a password: %w", err)
	}

	key := func(name string) []byte {
		mac := hmac.New(sha256.New, salted)
		mac.Write([]byte(name))
		return mac.Sum(nil)
	}
	stored := sha256.Sum256(key("Client Key"))
	encode := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", iterations, encode(salt), encode(stored[:]), encode(key("Server Key"))), nil
}
