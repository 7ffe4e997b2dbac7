// Package etcd is the App type etcd. A rollout replaces one member at a time. Each change of the membership first reads
// the cluster's state, so that it is safe to repeat after a crash or a lost response.
package etcd

import (
	"errors"
	"fmt"
	"path"
	"reflect"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/certificate"
)

// Renderer implements the App type "etcd".
type Renderer struct{}

var (
	_ renderer.Renderer          = Renderer{}
	_ renderer.Clustered         = Renderer{}
	_ renderer.Seeder            = Renderer{}
	_ renderer.Validator         = Renderer{}
	_ renderer.Ports             = Renderer{}
	_ renderer.OverrideValidator = Renderer{}
	_ renderer.Controlled        = Renderer{}
	_ renderer.Inspector         = Renderer{}
)

const (
	// Path is the configuration file. System images start etcd when this file exists.
	Path = "/etc/etcd/etcd.yaml"
	// DataPath is the folder for the data. Each instance has its own subfolder, because etcd must never join with the data of
	// another member, current or removed.
	DataPath = "/var/lib/etcd"

	paramKeyPrefix = "user.etcd."
)

// Type implements renderer.Renderer.
func (Renderer) Type() renderer.Type {
	return renderer.Type{
		Name: "etcd", Versions: version.Etcd,
		Description: "An etcd cluster, or a single etcd server. " +
			"Members know each other by address, so the network needs stable DHCP leases.\n\n" +
			"The data is below `" + DataPath + "`, where you can mount a volume. Each new instance starts empty and copies the data from the other members. " +
			"If you create a destroyed App again on its volumes, use the same number of replicas. The member with the most recent log then continues " +
			"with its data, and the others copy it.\n\n" +
			"`peer_port` is a [control port](clusters.md#control-ports), and admits only the members. Once Patroni or Kubernetes uses the App, " +
			"`client_port` admits only the Apps that name it in `upstreams`. Until then, it admits everyone, so set `client_tls` for data of your own.\n\n" +
			"An instance is healthy when etcd responds, has a leader and no alarm, and serves linearizable reads. An update replaces the leader last.",
		Image: "Use the official container image, such as `quay.io/coreos/etcd:v3.7.5`. " +
			"A system image must include etcd 3.4 or later with its tools, and a service that starts etcd with `--config-file=" + Path + "`. " +
			"The service must wait until that file exists, and restart etcd when it exits.",
		Class: app.QuorumMember,
		Params: []renderer.Param{
			{Name: "client_port", Kind: renderer.Port, Default: 2379, Description: "Port for clients."},
			{Name: "peer_port", Kind: renderer.Port, Default: 2380, Description: "Port for the other members."},
			{Name: "auto_compaction", Kind: renderer.Duration, Default: "1h", Check: zeroOrSecond, Description: "How long to keep old revisions of keys. `\"0s\"` keeps all of them, so the database grows until it reaches its quota."},
			{Name: "quota_backend_bytes", Kind: renderer.Int, Check: positive, Description: "Maximum size of the database. Once it is reached, etcd raises the alarm " +
				"NOSPACE and rejects writes. Defaults to etcd's own limit of 2 GiB."},
			{Name: "snapshot_count", Kind: renderer.Int, Check: positive, Description: "Number of writes after which etcd saves a snapshot of its data, so that it can shorten its log. Defaults to etcd's own value, which depends on its version."},
			{Name: "heartbeat_interval", Kind: renderer.Duration, Default: "100ms", Check: milliseconds, Description: "Interval between the leader's heartbeats. " +
				"Use about one network round trip between the members."},
			{Name: "election_timeout", Kind: renderer.Duration, Default: "1s", Check: milliseconds, Description: "Time without a heartbeat after which the members elect a new leader. " +
				"Use about 10 times `heartbeat_interval`; the minimum is 5 times, the maximum `50s`."},
			tlsParam(),
			{Name: "client_tls", Kind: renderer.Bool, Default: false, Description: "Whether clients must use TLS and present a certificate signed by `tls.ca_certificate`. Requires `tls`."},
		},
	}
}

// Desired implements renderer.Renderer. Join writes the configuration file later, since it contains addresses. The
// parameters are also stored as user.etcd.* keys of the instance, so that changing a parameter replaces the instance.
func (Renderer) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	spec.Container = a.Container.Or(renderer.Container{Command: waiting})
	for _, f := range spec.Files {
		if f.Path == Path {
			return renderer.Spec{}, fmt.Errorf("the App type creates the file %s: remove it from the files argument", f.Path)
		}
	}
	for _, p := range (Renderer{}).Type().Params {
		if p.Kind != renderer.Object && a.Params.Has(p.Name) {
			spec.Config[paramKeyPrefix+p.Name] = fmt.Sprint(a.Params[p.Name])
		}
	}
	if tls, ok := certificate.Given(a.Params); ok {
		if err := tls.AddTo(&spec); err != nil {
			return renderer.Spec{}, err
		}
	}
	return spec, nil
}

// Validate implements renderer.Validator.
func (Renderer) Validate(a renderer.App) error {
	heartbeat, election := a.Params.Duration("heartbeat_interval"), a.Params.Duration("election_timeout")
	tls, secure := certificate.Given(a.Params)
	data, onVolume := a.VolumeAt(path.Join(DataPath, "data"))
	switch {
	case len(a.Container.Command) > 0:
		return renderer.Problem{Path: "command", Summary: "Unexpected command", Detail: "The provider starts etcd with its own command: remove command, and use params instead."}
	case a.Container.Args != nil:
		return renderer.Problem{
			Path: "args", Summary: "Unexpected command", Detail: "The provider starts etcd with its own command: remove args, and use params instead.",
		}
	case a.Replicas > 1 && a.Replicas%2 == 0:
		return renderer.Problem{Path: "replicas", Summary: "Even number of replicas", Detail: fmt.Sprintf("An etcd cluster with %d members tolerates %s, the same as with %d. "+
			"Set replicas to %d or %d.", a.Replicas, count(a.Replicas-quorum(a.Replicas), "failure"), a.Replicas-1, a.Replicas-1, a.Replicas+1)}
	case !a.Known("params"): // skip the checks of parameters below
	case a.Params.Int("client_port") == a.Params.Int("peer_port"):
		return errors.New("client_port and peer_port must differ")
	case election < 5*heartbeat || election > maxElection:
		return fmt.Errorf("election_timeout is %s: it must be at least %s (5 times heartbeat_interval) and at most %s", election, 5*heartbeat, maxElection)
	case a.Params.Bool("client_tls") && !secure:
		return errors.New("client_tls requires tls: set tls with ca_certificate and ca_key")
	}
	if onVolume && a.Known("volumes") {
		if err := data.OneWriter(); err != nil {
			return err
		}
	}
	if secure && a.Known("params") {
		return tls.Check(a.Files)
	}
	return nil
}

// ValidateOverrides implements renderer.OverrideValidator. Only snapshot_count can differ between replicas. If other parameters differed, the
// members could lose contact or their data could diverge.
func (r Renderer) ValidateOverrides(a, own renderer.App) error {
	for _, p := range r.Type().Params {
		if p.Name != "snapshot_count" && !reflect.DeepEqual(a.Params[p.Name], own.Params[p.Name]) {
			return fmt.Errorf("all replicas need the same %s: set it in the App's params, not in overrides", p.Name)
		}
	}
	return nil
}

// Ports implements renderer.Ports. It omits the peer port: waiting for its connections would be useless, since they
// stay open until the member stops.
func (Renderer) Ports(a renderer.App) []int { return []int{a.Params.Int("client_port")} }

// maxElection is etcd's maximum for the election timeout (maxElectionMs in server/embed/config.go).
const maxElection = 50 * time.Second

func positive(v any) error {
	if v.(int64) <= 0 {
		return errors.New("must be greater than 0")
	}
	return nil
}

func zeroOrSecond(v any) error {
	if d, err := time.ParseDuration(v.(string)); err != nil || d != 0 && d < time.Second {
		return errors.New(`must be "0s" or at least "1s"`)
	}
	return nil
}

func milliseconds(v any) error {
	if d, err := time.ParseDuration(v.(string)); err != nil || d < time.Millisecond || d%time.Millisecond != 0 {
		return errors.New(`must be a whole number of milliseconds, at least "1ms"`)
	}
	return nil
}

func tlsParam() renderer.Param {
	p := certificate.Param()
	p.Description = "Enables TLS between the members. They then accept only certificates signed by `ca_certificate`. " +
		"The files are those of an [`agent`](#agent), and `ca_key` is stored in Terraform's state too. " +
		"TLS can't be enabled or disabled for an existing cluster: create a new App instead. To change the CA, apply twice: first add the new certificate at the end of `ca_certificate`, then move it to the beginning and set the new `ca_key`."
	return p
}

// ControlPorts implements renderer.Controlled. The client port is a control port once Patroni (upstream "dcs") or Kubernetes ("etcd") keeps its state here.
func (Renderer) ControlPorts(a renderer.App) []renderer.ControlPort {
	return []renderer.ControlPort{
		{Port: a.Params.Int("peer_port")},
		{Port: a.Params.Int("client_port"), ForClients: true, OnlyAs: []string{"dcs", "etcd"}},
	}
}
