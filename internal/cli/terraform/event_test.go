package terraform

import (
	"encoding/json"
	"testing"
)

func TestEventOfAnActionIsUnderstood(t *testing.T) {
	const line = `{"@message": "action.homelabops_run.a: begun", "type": "action_progress", "hook": {"action": {"addr": "action.homelabops_run.a"}}}`
	var e Event
	if err := json.Unmarshal([]byte(line), &e); err != nil || e.Message != "action.homelabops_run.a: begun" {
		t.Errorf("got %+v, %v", e, err)
	}
}
