package postgres

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Patroni merges all files in configDir in name order. The settings are grouped into files by how the provider applies a
// change. Join writes clusterPath and startPath after the instance has started.
const (
	configDir      = "/etc/patroni"
	serverPath     = configDir + "/10-server.yml"  // a change replaces the instance
	reloadablePath = configDir + "/20-hot.yml"     // a change triggers a reload
	dcsPath        = configDir + "/30-dcs.yml"     // addresses of etcd
	secretsPath    = configDir + "/40-secrets.yml" // passwords
	clusterPath    = configDir + "/50-cluster.yml" // namespace of the cluster in etcd
	// startPath is written last, because the image starts Patroni as soon as this file exists.
	startPath = configDir + "/patroni.yml"
)

// Users and paths of Patroni and PostgreSQL.
const (
	osUser          = "postgres" // runs Patroni
	superuser       = "postgres"
	replicationUser = "replicator"
	rewindUser      = "rewind"
	restUser        = "homelab-ops"
	socketDir       = "/run/postgresql"
)

// object is a YAML or JSON mapping.
type object = map[string]any

// marshal returns YAML with sorted keys, so that equal content gives equal files.
func marshal(of string, content object) (string, error) {
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	if err := encoder.Encode(content); err != nil {
		return "", fmt.Errorf("encode %s: %w", of, err)
	}
	return text.String(), nil
}

// file encodes content as a YAML file.
func file(at string, content object) (renderer.File, error) {
	text, err := marshal(at, content)
	return renderer.File{Path: at, Content: text}, err
}

// scope returns Patroni's name for the cluster.
func scope(a renderer.App) string {
	if a.Params.Has("scope") {
		return a.Params.String("scope")
	}
	return a.Name
}

// dataDir returns PostgreSQL's data directory. It is a subfolder of the volume, because Patroni must be able to delete or
// rename it before copying the leader's data again.
func dataDir(a renderer.App) string { return path.Join(a.Params.String("data_path"), "pgdata") }

func ports(a renderer.App) (postgres, rest int) {
	return a.Params.Int("port"), a.Params.Int("restapi_port")
}

// serverConfig returns the settings that can be changed only by replacing the instance.
func serverConfig(a renderer.App) object {
	port, rest := ports(a)
	s := sortSettings(a.Params.Texts("postgresql"))
	return object{
		"scope":   scope(a),
		"restapi": object{"listen": fmt.Sprintf("0.0.0.0:%d", rest)},
		"bootstrap": object{
			"dcs": object{"postgresql": object{"use_pg_rewind": true, "parameters": s.shared}},
			// C.UTF-8 sorts text in the same order in every C library, so indexes stay valid when the image changes.
			"initdb": []any{object{"encoding": "UTF8"}, object{"locale": "C.UTF-8"}, "data-checksums"},
		},
		"postgresql": object{
			"listen":               fmt.Sprintf("0.0.0.0:%d", port),
			"data_dir":             dataDir(a),
			"bin_dir":              a.Params.String("bin_dir"),
			"pgpass":               socketDir + "/.pgpass", // socketDir is in memory, which keeps this password file off the disk
			"use_unix_socket":      true,
			"use_unix_socket_repl": true,
			"use_pg_rewind":        true,
			"parameters":           with(s.atStart, "unix_socket_directories", socketDir),
			"basebackup":           []any{object{"checkpoint": "fast"}},
		},
	}
}

func with(settings map[string]string, name, value string) map[string]string {
	settings[name] = value
	return settings
}

// reloadableConfig returns the settings that a running server can reload.
func reloadableConfig(a renderer.App) object {
	return object{
		"bootstrap": object{"dcs": clusterConfig(a)},
		"postgresql": object{
			"parameters": sortSettings(a.Params.Texts("postgresql")).reloadable,
			"pg_hba":     accessRules(a),
		},
	}
}

// clusterConfig returns the cluster-wide settings that can be updated in place. Patroni reads them from a file only when it
// creates the cluster; later changes go through its API.
func clusterConfig(a renderer.App) object {
	p := a.Params
	return object{
		"ttl":                     seconds(p.Duration("ttl")),
		"loop_wait":               seconds(p.Duration("loop_wait")),
		"retry_timeout":           seconds(p.Duration("retry_timeout")),
		"synchronous_mode":        p.Bool("synchronous") && a.Replicas > 1,
		"synchronous_mode_strict": p.Bool("synchronous_strict") && a.Replicas > 1,
		"synchronous_node_count":  p.Int("synchronous_node_count"),
		"failsafe_mode":           true,
		"member_slots_ttl":        seconds(p.Duration("member_slots_ttl")),
		"postgresql":              object{"parameters": sortSettings(p.Texts("postgresql")).sharedReloadable},
	}
}

func seconds(d time.Duration) int { return int(d / time.Second) }

// accessRules returns the lines of pg_hba.conf. PostgreSQL uses the first matching line.
func accessRules(a renderer.App) []string {
	rules := []string{
		"local all " + superuser + " peer",
		"local replication " + replicationUser + " scram-sha-256",
		"host replication " + replicationUser + " all scram-sha-256",
		"host postgres " + rewindUser + " all scram-sha-256",
	}
	return append(rules, userRules(a)...)
}

// userRules returns the rules in the pg_hba parameter, or the default rules if it is not set.
func userRules(a renderer.App) []string {
	if a.Params.Has("pg_hba") {
		return a.Params.Strings("pg_hba")
	}
	return []string{"host all all all scram-sha-256"}
}

// dcsConfig lists the etcd members by address, so that Patroni works without DNS.
func dcsConfig(a renderer.App) object {
	hosts := []string{}
	for _, m := range a.Upstreams["dcs"].Replicas {
		if m.Address != "" {
			hosts = append(hosts, net.JoinHostPort(m.Address, strconv.Itoa(a.Params.Int("dcs_port"))))
		}
	}
	return object{"etcd3": object{"hosts": hosts}}
}

// secretConfig contains the passwords. The rewind user has the same password as the replication user: both are only
// used between servers.
func secretConfig(a renderer.App) object {
	login := func(user, secret string) object { return object{"username": user, "password": a.Secrets[secret]} }
	config := object{"postgresql": object{"authentication": object{
		"superuser":   login(superuser, "superuser"),
		"replication": login(replicationUser, "replication"),
		"rewind":      login(rewindUser, "replication"),
	}}}
	if a.Secrets["restapi"] != "" {
		config["restapi"] = object{"authentication": login(restUser, "restapi")}
	}
	return config
}

// ReadSecrets implements renderer.SecretReader. It is the reverse of secretConfig.
func (Renderer) ReadSecrets(ctx context.Context, machine renderer.Machine, a renderer.App, instance string) (map[string]string, error) {
	if !managed(a) {
		return nil, nil
	}
	text, _, err := machine.ReadFile(ctx, instance, secretsPath)
	if err != nil {
		return nil, fmt.Errorf("could not read %s in %s: %w", secretsPath, instance, err)
	}

	type login struct{ Password string }
	var config struct {
		PostgreSQL struct{ Authentication struct{ Replication login } }
		RestAPI    struct{ Authentication login }
	}
	if yaml.Unmarshal([]byte(text), &config) != nil { // the error may quote a password
		return nil, fmt.Errorf("%s in %s is not valid YAML", secretsPath, instance)
	}
	return map[string]string{"replication": config.PostgreSQL.Authentication.Replication.Password, "restapi": config.RestAPI.Authentication.Password}, nil
}

// startConfig contains the instance's name and address.
func startConfig(a renderer.App, t renderer.Target) object {
	port, rest := ports(a)
	return object{
		"name":       t.Instance,
		"restapi":    object{"connect_address": net.JoinHostPort(t.Addresses[0], strconv.Itoa(rest))},
		"postgresql": object{"connect_address": net.JoinHostPort(t.Addresses[0], strconv.Itoa(port))},
	}
}

func checkDirectory(v any) error {
	if err := renderer.CheckPath(v.(string)); err != nil {
		return fmt.Errorf("is invalid: %w", err)
	}
	return nil
}

func checkRules(v any) error {
	for _, rule := range v.([]any) {
		words := append(strings.Fields(rule.(string)), "")
		switch words[0] {
		case "local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc":
		default:
			return fmt.Errorf("has the line %q: each line must begin with local, host, hostssl, hostnossl, hostgssenc or hostnogssenc", rule)
		}
		if strings.ContainsAny(rule.(string), "\r\n") {
			return fmt.Errorf("has a line break in %q: use one list element per line", rule)
		}
	}
	return nil
}
