package postgres

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// A backup agent uses a replication slot to make each server keep the write-ahead log that the repository doesn't have yet; see package pgwal.

// BackupSlotPrefix begins the names of those slots.
const BackupSlotPrefix = "homelab_ops_backup_"

func isBackupSlot(name string) bool { return strings.HasPrefix(name, BackupSlotPrefix) }

// ProtectSlot keeps Patroni from dropping a replication slot, as it does with all that it doesn't know. It does nothing in a server without Patroni. It
// reads Patroni's port and password from the instance, because a backup agent doesn't know the App's configuration.
func ProtectSlot(ctx context.Context, machine renderer.Machine, instance, slot string) error {
	var config struct {
		RestAPI struct {
			Listen         string
			Authentication struct{ Password string }
		}
	}
	for _, name := range []string{serverPath, secretsPath} {
		text, err := inside{machine, instance}.read(ctx, name)
		if err != nil || text == "" {
			return err
		}
		if yaml.Unmarshal([]byte(text), &config) != nil { // the error may quote a password
			return fmt.Errorf("%s in %s is not valid YAML", name, instance)
		}
	}
	_, portText, _ := net.SplitHostPort(config.RestAPI.Listen)
	port, _ := strconv.Atoi(portText) // the provider has written it
	p := patroni{fromInside{machine, "127.0.0.1", port}, renderer.Target{Instance: instance}, config.RestAPI.Authentication.Password}

	shared, err := p.config(ctx)
	if err != nil {
		return err
	}
	ignored, _ := shared["ignore_slots"].([]any)
	isListed := slices.ContainsFunc(ignored, func(entry any) bool {
		matcher, _ := entry.(object)
		return matcher["name"] == slot
	})
	if isListed {
		return nil
	}
	return p.change(ctx, object{"ignore_slots": append(ignored, object{"name": slot})})
}
