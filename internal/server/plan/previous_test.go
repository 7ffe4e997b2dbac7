package plan

import (
	"context"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// fakeType is an App type with the name and class of a real type, and one configuration file.
type fakeType struct {
	name  string
	class app.Class
}

func (s fakeType) Type() renderer.Type {
	policies := map[string]*version.Policy{
		"postgres": version.PostgreSQL, "etcd": version.Etcd, "galera": version.MariaDB, "k8s-control-plane": version.KubernetesControlPlane,
	}
	return renderer.Type{Name: s.name, Class: s.class, Versions: policies[s.name]}
}

func (fakeType) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	return spec, spec.AddFiles(renderer.File{Path: "/etc/db.conf", Content: a.Params.String("conf")})
}

func (fakeType) Healthy(context.Context, renderer.Prober, renderer.App, renderer.Target) error {
	return nil
}

func (fakeType) Promote(_ context.Context, h renderer.Handover) error {
	return nil
}

var (
	etcdType     = fakeType{"etcd", app.QuorumMember}
	postgresType = fakeType{"postgres", app.Asymmetric}
)

// dbOf returns the desired state of an App with three replicas. Its version is the part of image after the slash.
func dbOf(s fakeType, image, conf string) Request {
	_, tag, _ := strings.Cut(image, "/")
	return Request{DesiredState: DesiredState{
		App: renderer.App{AppSpec: renderer.AppSpec{
			Name: "db", Type: s.name, Image: image, Version: tag, Replicas: 3, Params: renderer.Params{"conf": conf},
		}},
		Replicas: app.Replicas{Count: 3},
	}}
}

// planFrom returns the plan for a change between two desired states. Pass nil if the previous state is unknown. made[n] is the desired
// state that replica n was created from.
func planFrom(t *testing.T, s fakeType, previous *Request, now Request, made ...Request) Plan {
	t.Helper()
	o := inventory.App{Name: "db", Replicas: map[string]*inventory.Replica{}}
	for n, m := range now.ReplicaList() {
		was, err := Render(s, made[n].DesiredState)
		if err != nil {
			t.Fatal(err)
		}
		o.Replicas[m.Key] = &inventory.Replica{Active: &inventory.Instance{Name: app.InstanceName("db", false, m.Key, 0),
			State: inventory.Running, Tags: app.Tags{
				App: "db", Type: s.name, Replica: m.Key, Phase: app.Active, Spec: was[m.Key].Cold, InPlace: was[m.Key].InPlace,
				Version: made[n].App.Version, Image: "fingerprint of " + made[n].App.Image,
			}}}
	}
	if previous != nil {
		now.Prior = Prior{Config: &previous.DesiredState, Version: previous.App.Version}
	}
	rendered, err := RenderChange(s, now)
	if err != nil {
		t.Fatal(err)
	}
	return Decide(s, now, o, rendered)
}

func TestClusterCannotChangeImageAndConfigurationAtOnce(t *testing.T) {
	for _, s := range []fakeType{etcdType, postgresType} {
		old, updated := "db/15.18", "db/15.20"
		if s == etcdType {
			old, updated = "db/3.4.23", "db/3.5.16"
		}
		was := dbOf(s, old, "one")
		image, conf, two := dbOf(s, updated, "one"), dbOf(s, old, "two"), dbOf(s, updated, "two")
		hot := dbOf(s, updated, "one")
		hot.App.Description, hot.App.Limits = "another description", map[string]string{"limits.memory": "1GiB"}
		pinned := func(w Request) Request { w.Expected.Fingerprint = "fingerprint of " + w.App.Image; return w }
		for name, c := range map[string]struct {
			previous *Request
			now      Request
			made     [3]Request
			refused  bool
		}{
			"the image alone":                                   {&was, image, [3]Request{was, was, was}, false},
			"the configuration alone":                           {&was, conf, [3]Request{was, was, was}, false},
			"the image, and settings that are updated in place": {&was, hot, [3]Request{was, was, was}, false},
			"both": {&was, two, [3]Request{was, was, was}, true},
			"both, and the previous configuration is unknown":                        {nil, two, [3]Request{was, was, was}, false},
			"both, but all replicas have the image already":                          {&was, two, [3]Request{image, image, image}, false},
			"both, but all replicas have the configuration":                          {&was, two, [3]Request{conf, conf, conf}, false},
			"both, and one replica has the image already":                            {&was, two, [3]Request{image, was, was}, true},
			"both, and one replica has both already":                                 {&was, two, [3]Request{two, was, was}, true},
			"the image, after an interrupted run":                                    {&was, image, [3]Request{image, image, was}, false},
			"the previous image, after an interrupted run":                           {&was, was, [3]Request{image, image, was}, false},
			"the previous image and another configuration, after an interrupted run": {&was, pinned(conf), [3]Request{image, was, was}, true},
			"another configuration after an interrupted run, fingerprint unknown":    {&was, conf, [3]Request{image, was, was}, false},
			"the configuration, and one replica has an even older one":               {&was, pinned(conf), [3]Request{dbOf(s, old, "zero"), was, was}, false},
		} {
			t.Run(s.name+"/"+name, func(t *testing.T) {
				p := planFrom(t, s, c.previous, c.now, c.made[:]...)
				if got := p.Strategy == Refused; got != c.refused {
					t.Fatalf("refused is %v, with strategy %s and reason %q", got, p.Strategy, p.Reason)
				}
				if !c.refused {
					return
				}
				images := "image (" + old + " → " + updated + ")"
				if c.now.App.Image == old {
					images = "image (db-0-g0 does not run " + old + ")"
				}
				for _, part := range []string{images, "configuration (file /etc/db.conf)", "in the same apply", "Apply image = "} {
					if !strings.Contains(p.Reason, part) {
						t.Errorf("the refusal %q doesn't contain %q", p.Reason, part)
					}
				}
			})
		}
	}
}

func TestOtherClassesChangeImageAndConfigurationAtOnce(t *testing.T) {
	for class, want := range map[app.Class]Strategy{app.Stateless: BlueGreen, app.LeaseGuarded: BlueGreen, app.ScaleOut: Drain} {
		s := fakeType{"other", class}
		was := dbOf(s, "db/1.0.0", "one")
		if p := planFrom(t, s, &was, dbOf(s, "db/1.1.0", "two"), was, was, was); p.Strategy != want {
			t.Errorf("class %s: got strategy %s (%s), want %s", class, p.Strategy, p.Reason, want)
		}
	}
}

func TestRefusalNamesSettingsWithoutTheirValues(t *testing.T) {
	was, now := dbOf(etcdType, "db/3.4.23", "one"), dbOf(etcdType, "db/3.5.16", "canary")
	was.App.Environment = map[string]string{"TOKEN": "canary"}
	was.App.Profiles, now.App.Profiles = []string{"default"}, []string{"default", "lan"}
	now.App.Devices = map[string]map[string]string{"eth1": {"type": "nic", "network": "canary"}}
	now.App.Secrets = map[string]string{"token": "canary"} // the previous secrets are unknown
	p := planFrom(t, etcdType, &was, now, was, was, was)
	if want := "configuration (environment.TOKEN, device eth1, profiles, file /etc/db.conf)"; !strings.Contains(p.Reason, want) || strings.Contains(p.Reason, "canary") {
		t.Errorf("the refusal %q must contain %q and no values", p.Reason, want)
	}
	now = dbOf(etcdType, "db/3.5.16", "one")
	now.App.Secrets, now.App.SecretsVersion = map[string]string{"token": "canary"}, "2"
	if p, want := planFrom(t, etcdType, &was, now, was, was, was), "(environment.TOKEN, secrets_wo_version)"; !strings.Contains(p.Reason, want) {
		t.Errorf("the refusal %q doesn't contain %q", p.Reason, want)
	}
}

func TestVersionRulesDecideTheStrategy(t *testing.T) {
	for _, c := range []struct {
		s        fakeType
		from, to string
		strategy Strategy
		change   version.Change
		words    string // expected in the refusal or the caution
	}{
		{postgresType, "db/15.18-0+deb12u1", "db/15.20-0+deb12u1", Switchover, version.Minor, ""},
		{postgresType, "db/15.18-0+deb12u1", "db/17.6-0+deb13u1", Refused, version.Major, "set rollout.allow_downtime = true"},
		{fakeType{"postgres", app.ExclusiveHolder}, "db/15.18", "db/17.6", MajorUpgrade, version.Major, "major upgrade"},
		{postgresType, "db/16.9", "db/16.4", Switchover, version.Downgrade, "older standby may fail"},
		{etcdType, "db/3.4.23-4", "db/3.5.16-4", Quorum, version.Minor, ""},
		{etcdType, "db/3.3.25+dfsg-6", "db/3.5.16-4", Refused, version.Minor, "skips 3.4. Apply these versions one after the other: 3.4, 3.5"},
		{etcdType, "db/3.6.6", "db/3.5.26", Quorum, version.Downgrade, "etcdctl downgrade enable 3.5"},
		{etcdType, "db/3.5.16-4", "db/3.4.23-4", Refused, version.Downgrade, "can't be downgraded from 3.5 to 3.4"},
		{fakeType{"galera", app.QuorumMember}, "db/10.5.29", "db/10.11.14", Refused, version.Major, "skips 10.6"},
		{fakeType{"k8s-worker", app.ScaleOut}, "db/v1.31.4+k3s1", "db/latest", Drain, version.Unknown, ""},
		{etcdType, "db/3.5.16-4", "db/latest", Refused, version.Unknown, `the new version is unknown: "latest" is not a version that can be compared: it does not begin with a number. Set the version argument to the version in the new image`},
		{postgresType, "db/latest", "db/15.18", Refused, version.Unknown, "First set the version argument to the running version"},
		{postgresType, "db/", "db/15.18", Refused, version.Unknown, "the current version is unknown. First set the version argument to the running version"},
	} {
		was := dbOf(c.s, c.from, "one")
		p := planFrom(t, c.s, &was, dbOf(c.s, c.to, "one"), was, was, was)
		if p.Strategy != c.strategy || p.Change != c.change {
			t.Errorf("%s %s → %s: a %s change with strategy %s (%s), want %s with %s", c.s.name, c.from, c.to, p.Change, p.Strategy, p.Reason, c.change, c.strategy)
		}
		said := p.Caution
		if p.Strategy == Refused {
			said = p.Reason
		}
		if !strings.Contains(said, c.words) || c.words == "" && said != "" {
			t.Errorf("%s %s → %s got text %q, want %q in it", c.s.name, c.from, c.to, said, c.words)
		}
	}
}

func TestVersionOfOldestReplicaCounts(t *testing.T) {
	v34, v35, v36 := dbOf(etcdType, "db/3.4.23", "one"), dbOf(etcdType, "db/3.5.30", "one"), dbOf(etcdType, "db/3.6.6", "one")
	for name, c := range map[string]struct {
		now     Request
		made    [3]Request
		from    string
		refused bool
	}{
		"continue an interrupted upgrade":                                                      {v35, [3]Request{v35, v35, v34}, "3.4.23", false},
		"undo an interrupted upgrade: no downgrade, because the oldest replica counts":         {v34, [3]Request{v35, v35, v34}, "3.4.23", false},
		"a newer version after an interrupted upgrade: skips a release for the oldest replica": {v36, [3]Request{v35, v35, v34}, "3.4.23", true},
		"all replicas are upgraded, but Terraform's state is older":                            {v36, [3]Request{v35, v35, v35}, "3.5.30", false},
		"undo a complete upgrade: a downgrade":                                                 {v34, [3]Request{v35, v35, v35}, "3.5.30", true},
	} {
		p := planFrom(t, etcdType, &v34, c.now, c.made[:]...)
		if p.From != c.from || (p.Strategy == Refused) != c.refused {
			t.Errorf("%s: got version %s and strategy %s (%s), want version %s and refused = %v", name, p.From, p.Strategy, p.Reason, c.from, c.refused)
		}
	}
}

func TestServiceKeepsItsInstanceIfItsServerBecomesACluster(t *testing.T) {
	kind := fakeType{class: app.ExclusiveHolder}
	request := func(config map[string]string) Request {
		want := dbOf(kind, "db:1.0.0", "")
		want.App.Owner = "shop"
		want.App.Config = config
		return want
	}
	standalone := request(map[string]string{app.KeyStack: "shop"})
	clustered := request(map[string]string{app.KeyStack: "shop", "cluster.evacuate": "stop"})
	if p := planFrom(t, kind, nil, clustered, standalone, standalone, standalone); p.Has(Replace) || !p.Has(Update) {
		t.Errorf("want an update in place, got %+v", p.Tasks)
	}
}
