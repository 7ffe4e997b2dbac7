package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file changes the passwords of a running cluster. No step needs a former password: SQL goes through the local socket, and a signal makes Patroni
// read its files. Connections that are already open, including those for replication, are not affected.

// ChangesSecrets implements renderer.SecretChanger.
func (Renderer) ChangesSecrets(a renderer.App) bool { return managed(a) && !a.Alone }

// ChangeSecrets implements renderer.SecretChanger. The owner's password comes last, because clients can't connect from then until they get it too.
func (r Renderer) ChangeSecrets(ctx context.Context, c renderer.Cluster, replaces bool) error {
	_, leader, err := r.findPrimary(ctx, c, patroniOf(c.App, c.Prober, renderer.Target{}))
	if err != nil {
		return fmt.Errorf("%w. No password was changed. Repair the cluster with the former passwords and secrets_wo_version first", err)
	}
	if err := r.changePasswords(ctx, c, inside{c.Machine, leader.Name}, replaces); err != nil {
		return fmt.Errorf("%w. Some of the new passwords may be in effect, and no rollback restores the former ones. Apply again with the new passwords", err)
	}
	return nil
}

func (r Renderer) changePasswords(ctx context.Context, c renderer.Cluster, primary inside, replaces bool) error {
	secrets, err := file(secretsPath, secretConfig(c.App))
	if err != nil {
		return err
	}
	ids, err := primary.sh(ctx, "look up the user "+osUser, `id -u "$1" && id -g "$1"`, osUser)
	if err != nil {
		return err
	}
	if _, err := fmt.Sscan(ids, &secrets.UID, &secrets.GID); err != nil {
		return fmt.Errorf("could not look up the user %s in %s: id returned %q: %w", osUser, primary.instance, ids, err)
	}
	secrets.Mode, secrets.Secret = 0o400, true

	if err := setPasswords(ctx, c.App, primary); err != nil {
		return err
	}
	for _, peer := range c.Peers {
		if err := giveSecrets(ctx, inside{c.Machine, peer.Instance}, secrets, peer.Running); err != nil {
			return err
		}
	}
	for _, peer := range c.Running() {
		if err := r.awaitRESTPassword(ctx, c.App, patroniOf(c.App, c.Prober, peer.Target)); err != nil {
			return err
		}
	}
	if replaces {
		return nil
	}
	return ensureDatabase(ctx, c.App, primary)
}

func giveSecrets(ctx context.Context, i inside, secrets renderer.File, isRunning bool) error {
	if err := i.write(ctx, secrets); err != nil || !isRunning {
		return err
	}
	_, err := i.run(ctx, "reload Patroni", []string{"python3", "-c", killProgram, configDir, "SIGHUP"}, "")
	return err
}

// awaitRESTPassword waits until a Patroni accepts the configured password, which takes up to loop_wait after the signal. A Patroni that doesn't respond
// will read the password when it starts.
func (r Renderer) awaitRESTPassword(ctx context.Context, a renderer.App, p patroni) error {
	for spent := time.Duration(0); ; spent += checkInterval {
		err := p.reload(ctx)
		if !errors.Is(err, errSecret) {
			return nil
		}
		if spent > 2*a.Params.Duration("loop_wait")+steadyMargin || r.wait(ctx, checkInterval) != nil {
			return fmt.Errorf("%s has not loaded its new passwords; see /var/log/patroni.log in the instance: %w", p.target.Instance, err)
		}
	}
}
