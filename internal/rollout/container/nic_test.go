package container

import (
	"reflect"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestRetryForAnOlderIncusChangesOnlyTheIPv6Setting(t *testing.T) {
	type devices = map[string]map[string]string
	plain := devices{"eth0": {"type": "nic"}, "eth1": {"type": "nic", "ipv6.address": "none"}}
	configured := func() devices {
		return devices{
			"eth0":   {"type": "nic", "ipv4.address": "10.0.0.2"},
			"eth1":   {"type": "nic", "ipv6.address": "none"},
			"socket": {"type": "proxy"},
		}
	}

	var post incus.InstancesPost
	post.Config, post.Devices = map[string]string{}, configured()
	networks{nicsWithoutIPv6: devices{"eth0": {}, "eth1": {}, "from-profile": {"type": "nic"}}}.turnOffIPv6(post.Config, post.Devices)

	got := restoreIPv6(post, plain)
	if !reflect.DeepEqual(got.Devices, configured()) || len(got.Config) > 0 {
		t.Errorf("got the devices %v and the keys %v", got.Devices, got.Config)
	}
}
