package provider_test

import (
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// Semantic versioning allows every change, so a refusal shows that an App type has the policy of its software.
func TestAppTypesHaveTheVersionPolicyOfTheirSoftware(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	for _, one := range []struct{ appType, from, to, says string }{
		{"postgres", "17.6", "16.4", "PostgreSQL 16 can't use the data of PostgreSQL 17"},
		{"etcd", "3.4.23", "3.6.1", "etcd can only be upgraded by one minor release at a time"},
		{"galera", "11.4.5", "10.11.18", "MariaDB can't be downgraded"},
		{"k8s-control-plane", "1.34.3", "1.33.4", "restore a backup of etcd"},
		{"k8s-worker", "1.34.3", "2.0.0", "different major versions of Kubernetes"},
		{"prometheus", "3.5.0", "2.42.0", "can't read the data of Prometheus 3"},
	} {
		result, failure := w.Call("check_change", one.appType, one.from, one.to)
		if !strings.Contains(result, "allowed=false") || !strings.Contains(result, one.says) {
			t.Errorf("%s from %s to %s: got %s (%s), want a refusal with %q", one.appType, one.from, one.to, result, failure, one.says)
		}
	}
}
