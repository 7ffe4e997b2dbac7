//go:build lab

package acceptance_test

import (
	"strings"
	"testing"
	"time"
)

// TestOfficialReplacedClustersKeepTheirRowsAndClosedPorts creates each kind of cluster again on its volumes, under writes.
func TestOfficialReplacedClustersKeepTheirRowsAndClosedPorts(t *testing.T) {
	cluster := newCrashCluster(t)
	for name, one := range map[string]struct {
		ports []int
		then  func(*crashScene)
	}{
		"patroni": {[]int{8008}, func(s *crashScene) {
			s.types("terraform -chdir=" + cluster.w.Dir + " apply -replace=homelabops_app.db") // its etcd
			s.expectAnswers(0, "stranger-tool", "dcs", 2379, 2380)
		}},
		"etcd":   {[]int{2380}, (*crashScene).runsOutOfSpace},
		"galera": {[]int{4444, 4567, 4568, 4569}, func(s *crashScene) { s.types("homelabops restart " + s.name) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newCrashScene(t, cluster, name, name)
			s.writer()
			s.types("terraform apply -replace=homelabops_app.db")
			s.verify(name + " after -replace")
			s.expectAnswers(0, "stranger-tool", name, one.ports...)

			one.then(s)
			s.repair()
			s.verify(name)
			s.cli.settled()
		})
	}
}

// runsOutOfSpace fills etcd, and follows the advice of status.
func (s *crashScene) runsOutOfSpace() {
	s.cli.apply(strings.Replace(s.config, "replicas = 3", "replicas = 3\nparams = { quota_backend_bytes = 8000000 }", 1))
	etcdctl := "incus exec " + s.writer() + " -- etcdctl "
	says(s.t, s.types("for n in $(seq 20); do yes | head -c 1000000 | "+etcdctl+"put large || break; done"), "database space exceeded")

	var status string
	s.within(3*time.Minute, "status reports the alarm", func() bool {
		status, _ = s.tries("homelabops status " + s.name)
		return strings.Contains(status, "NOSPACE")
	})
	says(s.t, status, "etcdctl endpoint status -w json", "etcdctl compact --physical REVISION", "etcdctl defrag --cluster", "etcdctl alarm disarm")
	s.types(etcdctl + "del large")
	s.types(etcdctl + "compact --physical " + partOf(s.t, s.types(etcdctl+"endpoint status -w json"), `"revision":(\d+)`))
	s.types(etcdctl + "defrag --cluster")
	s.types(etcdctl + "alarm disarm")
}
