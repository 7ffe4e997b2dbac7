// Package galera is the App type galera. The provider only manages the list of members. In each instance, member.sh
// decides whether to join or to bootstrap, so the cluster recovers from a reboot without the provider's help.
package galera

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Renderer implements the App type "galera".
type Renderer struct{}

var (
	_ renderer.Renderer   = Renderer{}
	_ renderer.Clustered  = Renderer{}
	_ renderer.Recoverer  = Renderer{}
	_ renderer.Seeder     = Renderer{}
	_ renderer.Validator  = Renderer{}
	_ renderer.Ports      = Renderer{}
	_ renderer.Controlled = Renderer{}
	_ renderer.Inspector  = Renderer{}
)

const configPath = "/etc/mysql/mariadb.conf.d/99-homelabops.cnf"

// These paths are also in member.sh.
const (
	scriptPath   = "/etc/homelab-ops/galera/member"
	membersPath  = "/etc/homelab-ops/galera/members"
	newPath      = "/etc/homelab-ops/galera/new" // marker file: allows bootstrapping an empty database if no member has data
	positionPath = "/etc/homelab-ops/galera/position"
	volumePath   = "/var/lib/mysql"
	dataPath     = volumePath + "/galera" // a subfolder, so that a new database can be moved into place when it is complete
)

var (
	//go:embed member.sh
	script string
	//go:embed description.md
	description string
)

// unit replaces the systemd unit of Debian's package.
const unit = `[Unit]
Description=MariaDB Galera member
After=network.target

[Service]
ExecStart=` + scriptPath + ` run
Restart=always
KillMode=mixed
LimitNOFILE=32768

[Install]
WantedBy=multi-user.target
`

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "galera", Versions: version.MariaDB, Description: strings.TrimSpace(description), Class: app.QuorumMember,
		Image: "Use the official container image of MariaDB 10.11 or later, such as `mariadb:10.11.18`. " +
			"An image without Galera is refused, such as the tags with `-ubi`, or MariaDB 12.3 without the package `mariadb-server-galera`. " +
			"Its entrypoint does not run, so create databases and users with SQL. " +
			"A system image must include Debian's packages `mariadb-server` and `mariadb-backup`. " +
			"Without systemd, it must run `" + scriptPath + " run` as a service.",
		Params: []renderer.Param{{
			Name: "cluster_name", Kind: renderer.String, Check: checkClusterName,
			Description: "Value of `wsrep_cluster_name`. Defaults to the first 31 characters of the App's name. Galera can't rename a running cluster, so the apply refuses a change.",
		}, {
			Name: "mariadb", Kind: renderer.Texts, Check: checkSettings,
			Description: "Server settings, such as `{ innodb_buffer_pool_size = \"1G\" }`. A change replaces the members one at a time.",
		}},
		Secrets: []renderer.SecretSpec{{
			Name: "root", Required: true, Description: "Password of `root` for connections over the network. To change it, also increase `secrets_wo_version`. The new password takes effect when the first new instance serves clients. A rollback does not restore the old password.",
		}},
	}
}

// defaults are settings that users can change.
var defaults = map[string]string{
	"bind_address":      "*",
	"skip_name_resolve": "ON",
	"host_cache_size":   "0",                  // otherwise MariaDB counts a proxy's TCP health checks as errors and blocks the proxy
	"log_warnings":      "1",                  // level 2 would log every TCP health check
	"wsrep_mode":        "STRICT_REPLICATION", // rejects tables that Galera doesn't replicate: a rollout would lose their rows
}

// fixed are settings that users can't change. An empty value only reserves the name; the real value is set elsewhere.
var fixed = map[string]string{
	"user": "mysql", "port": "3306", "socket": "/run/mysqld/mysqld.sock", "datadir": dataPath,
	"binlog_format": "ROW", "innodb_autoinc_lock_mode": "2", "innodb_flush_log_at_trx_commit": "1",
	"wsrep_on": "ON", "wsrep_provider": "/usr/lib/galera/libgalera_smm.so",
	"wsrep_sst_method": "mariabackup", "wsrep_sst_auth": "mysql:", // mariabackup lets the donor keep serving; the OS user mysql needs no password
	"wsrep_cluster_name": "", "wsrep_cluster_address": "", "wsrep_node_address": "", "wsrep_new_cluster": "", "wsrep_start_position": "",
}

var (
	settingName    = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)
	settingValue   = regexp.MustCompile(`^[A-Za-z0-9_.,:;=/*%@+-]*$`)
	validName      = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,31}$`) // Galera 4 rejects longer names
	configuredName = regexp.MustCompile(`(?m)^wsrep_cluster_name = "(.*)"$`)
)

func clusterName(a renderer.App) string {
	return cmp.Or(a.Params.String("cluster_name"), fmt.Sprintf("%.31s", a.Name))
}

func checkClusterName(v any) error {
	if !validName.MatchString(v.(string)) {
		return errors.New("must have 1 to 31 letters, digits, dots, dashes or underscores")
	}
	return nil
}

func checkSettings(v any) error {
	settings := v.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		switch _, reserved := fixed[strings.TrimPrefix(name, "loose_")]; {
		case !settingName.MatchString(name):
			return fmt.Errorf("contains the invalid setting name %q: use lowercase letters, digits and underscores", name)
		case reserved:
			return fmt.Errorf("can't contain %s, because the provider sets it", name)
		case !settingValue.MatchString(settings[name].(string)):
			return fmt.Errorf("has an invalid value for %s: use letters, digits and _.,:;=/*%%@+- without spaces", name)
		}
	}
	return nil
}

// Desired implements renderer.Renderer.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	settings := maps.Clone(fixed)
	maps.DeleteFunc(settings, func(_, value string) bool { return value == "" })
	maps.Copy(settings, defaults)
	maps.Copy(settings, a.Params.Texts("mariadb"))
	settings["wsrep_cluster_name"] = clusterName(a)
	config := "# Written by homelabops from the App's params.\n[mysqld]\n"
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		config += fmt.Sprintf("%s = %q\n", name, settings[name])
	}
	config += "\n[sst]\nsst-syslog = -1\n" // log to standard error: containers have no syslog
	spec := renderer.Base(a, id)
	spec.Container = a.Container.Or(renderer.Container{Command: []string{scriptPath, "run"}})
	err := spec.AddFiles(
		renderer.File{Path: scriptPath, Content: script, Mode: 0o755},
		renderer.File{Path: configPath, Content: config},
		renderer.File{Path: "/etc/systemd/system/mariadb.service", Content: unit},
		renderer.File{Path: "/etc/systemd/system/mariadb.socket"}, // an empty file masks this unit, which would occupy the port
	)
	return spec, err
}

// Validate implements renderer.Validator.
func (Renderer) Validate(a renderer.App) error {
	for _, name := range slices.Sorted(maps.Keys(a.Environment)) {
		if strings.HasPrefix(name, "MARIADB_") || strings.HasPrefix(name, "MYSQL_") {
			return renderer.Problem{Path: "environment", Summary: "Unexpected variable", Detail: "The image's entrypoint does not run, so its variables have no effect: remove " + name +
				". Set the password of root in secrets_wo, and create databases and users with SQL."}
		}
	}
	data, _ := a.VolumeAt(dataPath)
	switch {
	case len(a.Container.Command) > 0 || a.Container.User != "":
		return renderer.Problem{Path: "command", Summary: "Unexpected command", Detail: "The provider starts MariaDB with its own command, as the user mysql: remove command and user."}
	case a.Container.Args != nil:
		return renderer.Problem{
			Path: "args", Summary: "Unexpected command", Detail: "The provider starts MariaDB with its own command: remove args, and use params instead.",
		}
	case a.Replicas > 1 && a.Replicas%2 == 0:
		return renderer.Problem{Path: "replicas", Summary: "Even number of replicas", Detail: fmt.Sprintf("A Galera cluster with %d members tolerates no more failures than with %d. "+
			"Set replicas to %[2]d or %d.", a.Replicas, a.Replicas-1, a.Replicas+1)}
	case !a.Known("volumes"):
		return nil
	case data.Path != volumePath || data.Existing != "":
		return renderer.Problem{Path: "volumes", Summary: "Missing volume", Detail: `Each member needs a new volume for its data: set volumes = { data = { path = "` + volumePath + `" } }, without existing.`}
	}
	return data.OneWriter()
}

// Ports implements renderer.Ports.
func (Renderer) Ports(renderer.App) []int { return []int{3306} }

// ControlPorts implements renderer.Controlled: state transfers (4444 and 4568), replication (4567), and the state that member.sh reports (4569).
func (Renderer) ControlPorts(renderer.App) []renderer.ControlPort {
	return []renderer.ControlPort{{Port: 4444}, {Port: 4567}, {Port: 4568}, {Port: 4569, ForClients: true}}
}

// Healthy implements renderer.Renderer.
func (Renderer) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	synced := renderer.Health{Exec: &renderer.ExecProbe{Command: []string{scriptPath, "status"}}}
	return a.HealthOr(synced).Probe(ctx, look, t)
}
