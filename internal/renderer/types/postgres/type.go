package postgres

import (
	"errors"
	"regexp"
	"strings"
	"unicode"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "postgres", Versions: version.PostgreSQL,
		Description: "PostgreSQL, as a single server or as a cluster that Patroni manages.\n\n" +
			"For a single server, set `replicas = 1` and no `upstreams`. " +
			"A single server ignores the parameters for Patroni. To change a single server into a cluster, create a new App and copy the data.\n\n" +
			"For a [cluster](postgres.md#high-availability), set `upstreams.dcs` to an etcd App. " +
			"A [new major version](postgres.md#upgrade-to-a-new-major-version) causes downtime.\n\n" +
			"In a cluster, every apply needs the passwords, because new instances use them to connect to the others. " +
			"To [change them](postgres.md#change-the-passwords), increase `secrets_wo_version`, which replaces no instance. " +
			"`restapi_port` is a [control port](clusters.md#control-ports), and admits only the members and the Apps that name this App in `upstreams`.",
		Example: "examples/self-hosted/postgres/main.tf",
		Image: "For a single server, use the official container image, such as `postgres:17`.\n\n" +
			"The image of a cluster must include PostgreSQL, `python3`, and Patroni " + firstSafePatroni + " or later with its client for etcd. " +
			"Its init system must start `patroni " + configDir + "` as the user `" + osUser + "` once `" + startPath + "` exists, " +
			"restart Patroni when it exits, and stop it with SIGTERM. It must also make that user the owner of `data_path`, because new volumes belong to root.",
		Class: app.Asymmetric, UnusedVolumes: []string{"/var/lib/postgresql", "/var/lib/postgresql/data"},
		Params: []renderer.Param{
			{Name: "scope", Kind: renderer.String, Check: checkScope, Description: "Patroni's name for the cluster. Defaults to the name of the App."},
			{Name: "postgresql", Kind: renderer.Texts, Check: checkSettings, Description: "Settings, as in `postgresql.conf`. PostgreSQL reloads most changes without a restart. " +
				"If it rejects a value, the apply fails and the old value stays active. Changing a startup-only setting, such as `shared_buffers` or " +
				"`max_connections`, replaces the instances."},
			{
				Name: "database", Kind: renderer.String, Check: checkDatabaseName,
				Description: "Name of a database to create in a cluster, and of a role that owns it and is no superuser. Requires the secret `" +
					ownerSecret + "`. A change replaces the instances, and deletes neither the former database nor its role.",
			},
			{Name: "pg_hba", Kind: renderer.List, Check: checkRules, Description: "Lines of `pg_hba.conf` that control access. Defaults to `host all all all scram-sha-256`. " +
				"The provider adds the lines for replication."},
			{Name: "synchronous", Kind: renderer.Bool, Default: true, Description: "Whether commits wait until a standby has the data, so that a failover loses nothing. If no standby is available, " +
				"the primary continues without one."},
			{Name: "synchronous_strict", Kind: renderer.Bool, Default: false, Description: "Whether to block commits while no standby is available. Requires `synchronous`."},
			{Name: "synchronous_node_count", Kind: renderer.Int, Default: 1, Check: positive, Description: "Number of standbys that commits wait for."},
			{Name: "max_lag", Kind: renderer.Int, Default: 0, Check: notNegative, Description: "Maximum replication lag of a healthy standby, in bytes. With `0`, the standby must have all data that was written before the health check began."},
			{Name: "port", Kind: renderer.Port, Default: 5432, Description: "Port of PostgreSQL."},
			{Name: "restapi_port", Kind: renderer.Port, Default: 8008, Description: "Port of Patroni's REST API. `/primary` returns status 200 only on the primary, `/replica` only on standbys."},
			{Name: "dcs_port", Kind: renderer.Port, Default: 2379, Description: "Client port of the etcd App in `upstreams.dcs`."},
			{Name: "ttl", Kind: renderer.Duration, Default: "30s", Check: atLeast(20e9), Description: "How long the primary can be unresponsive before Patroni fails over."},
			{Name: "loop_wait", Kind: renderer.Duration, Default: "10s", Check: atLeast(1e9), Description: "Interval between Patroni's health checks."},
			{Name: "retry_timeout", Kind: renderer.Duration, Default: "10s", Check: atLeast(3e9), Description: "How long Patroni tries to reach etcd and PostgreSQL before the primary steps down. " +
				"If only etcd is unreachable and all other servers respond, the primary keeps its role (Patroni's failsafe mode)."},
			{Name: "member_slots_ttl", Kind: renderer.Duration, Default: "5m", Check: atLeast(0), Description: "How long the primary keeps the replication slots of removed instances. " +
				"The slots use disk space and count towards `max_replication_slots`, which defaults to " + slots + ". Requires Patroni 4; older versions keep no slots."},
			{Name: "data_path", Kind: renderer.String, Default: "/var/lib/postgresql/data", Check: checkDirectory, Description: "Folder of the data. Mount a volume at this path. PostgreSQL uses the subfolder `pgdata`. " +
				"With two or more replicas, each new instance copies the data to a new volume."},
			{Name: "bin_dir", Kind: renderer.String, Default: "/usr/lib/postgresql/bin", Check: checkDirectory, Description: "Folder of PostgreSQL's programs in the image. Debian's packages use `/usr/lib/postgresql/<major>/bin`."},
		},
		Upstreams: []renderer.UpstreamSpec{{Name: "dcs", Types: []string{"etcd"}, Description: "The etcd App in which Patroni stores its state. Required for two or more replicas. " +
			"If the etcd members change, Patroni may be restarted, but PostgreSQL keeps running."}},
		Secrets: []renderer.SecretSpec{
			{Name: "superuser", Required: true, Check: plain, Description: "Password of the role `" + superuser + "`."},
			{Name: "replication", Upstream: "dcs", Check: plain, Description: "Password of the roles `" + replicationUser + "` and `" + rewindUser + "`, which the servers use to connect to each other. Required if `upstreams.dcs` is set."},
			{Name: ownerSecret, Param: "database", Check: plain, Description: "Password of the role that owns `database`. Required if `database` is set."},
			{Name: "restapi", Check: plain, Description: "Password of the user `" + restUser + "` for Patroni's REST API. " +
				"If it is not set, whoever reaches `restapi_port` can control Patroni."},
		},
	}
}

// plain returns an error unless a password is printable ASCII. A line break would corrupt libpq's .pgpass file. Patroni
// can't set a non-ASCII password when it creates a cluster (quote_literal in its psycopg.py).
func plain(password string) error {
	switch {
	case strings.ContainsFunc(password, unicode.IsControl):
		return errors.New("contains a line break or another control character: if it comes from a file, use trimspace(file(…))")
	case strings.ContainsFunc(password, func(r rune) bool { return r > unicode.MaxASCII }):
		return errors.New("contains a character that is not ASCII: use only ASCII letters, digits and symbols")
	}
	return nil
}

var scopeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`)

func checkScope(v any) error {
	if !scopeName.MatchString(v.(string)) {
		return errors.New("must contain only letters, digits, dots, hyphens and underscores, begin with a letter or digit, and have at most 63 characters")
	}
	return nil
}
