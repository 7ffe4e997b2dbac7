package incus_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestTargetPlacesInstances(t *testing.T) {
	server := incustest.New(incustest.WithMembers("n1", "n2", "n3"), incustest.WithGroup("edge", "n3"))
	client := server.Client(t)
	for target, name := range map[string]string{"n2": "a", "@edge": "b"} {
		wanted := post
		wanted.Name = name
		op, err := client.UseTarget(target).CreateInstance(t.Context(), wanted)
		if err == nil {
			err = op.Wait(t.Context())
		}
		must(t, err)
	}
	for name, member := range map[string]string{"a": "n2", "b": "n3"} {
		if got, _, err := client.GetInstance(t.Context(), name); err != nil || got.Location != member {
			t.Errorf("%s: got %+v, %v, want %s", name, got, err, member)
		}
	}
	members, err := client.GetClusterMembers(t.Context())
	if err != nil || len(members) != 3 {
		t.Errorf("got %v, %v", members, err)
	}
}

func TestInstanceOnLostMemberIsNotGone(t *testing.T) {
	server := incustest.New(incustest.WithMembers("n1", "n2"))
	client := server.Client(t)
	tagged := post
	tagged.Config = map[string]string{"user.tag": "1"}
	op, err := client.UseTarget("n2").CreateInstance(t.Context(), tagged)
	if err == nil {
		err = op.Wait(t.Context())
	}
	must(t, err)
	server.OfflineMember("n2")
	all, err := client.GetInstances(t.Context(), incus.InstancesFilter{})
	if err != nil || len(all) != 1 || !all[0].Unreachable() || all[0].Location != "n2" || all[0].State != nil {
		t.Errorf("got %+v, %v", all, err)
	}
	if _, _, err := client.GetInstance(t.Context(), "a"); err == nil || errors.Is(err, incus.ErrNotFound) {
		t.Errorf("got %v, want an error other than ErrNotFound", err)
	}
	server.OnlineMember("n2")
	if got, _, err := client.GetInstance(t.Context(), "a"); err != nil || got.Config["user.tag"] != "1" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestLostQuorumIsNotABusyServer(t *testing.T) {
	const transaction = "Failed to begin transaction: failed to create cowsql connection: no available cowsql leader server found"
	list := func(c *incus.Client) error {
		_, err := c.GetInstances(t.Context(), incus.InstancesFilter{})
		return err
	}
	members := func(c *incus.Client) error { _, err := c.GetClusterMembers(t.Context()); return err }
	for name, one := range map[string]struct {
		status int
		text   string
		ask    func(*incus.Client) error
		want   bool
	}{
		"a list":                          {503, transaction, list, true},
		"members":                         {503, transaction, members, true},
		"members, no leader found":        {500, "context deadline exceeded", members, true},
		"members, leader doesn't respond": {500, "Failed to get leader address: failed to send Leader request: call leader (budget -2.8ms): send: header: write unix @->@92770: i/o timeout", members, true},
		"a list, right after the loss":    {500, "Failed to begin transaction: context deadline exceeded", list, true},
		"a change":                        {503, transaction, func(c *incus.Client) error { return c.DeleteProfile(t.Context(), "p") }, true},
		"a starting server":               {503, "Daemon is starting up", list, false},
		"a busy database":                 {500, "Failed to begin transaction: database is locked", list, false},
		"a node that doesn't answer":      {500, "context deadline exceeded", list, false},
	} {
		t.Run(name, func(t *testing.T) {
			err := one.ask(answering(t, one.status, "application/json", fmt.Appendf(nil, `{"type":"error","error":%q,"error_code":%d}`, one.text, one.status)))
			if err == nil || errors.Is(err, incus.ErrNoQuorum) != one.want {
				t.Errorf("got %v, want ErrNoQuorum = %t", err, one.want)
			}
			if one.want && !errors.Is(err, incus.ErrBusy) {
				t.Errorf("%v is not temporary", err)
			}
		})
	}
}
