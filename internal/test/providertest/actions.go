package providertest

import (
	"context"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// Invoke runs the Terraform action "homelabops_" + action. It returns the progress messages, one per line, and the diagnostics.
func (w *World) Invoke(ctx context.Context, action string, config Values) (progress string, diagnostics []*tfprotov6.Diagnostic) {
	w.T.Helper()
	action = "homelabops_" + action
	ty := w.Schema.ActionSchemas[action].Schema.ValueType()
	request := &tfprotov6.InvokeActionRequest{ActionType: action, Config: w.Dynamic(ty, w.Encode(ty, config))}
	stream, err := w.Server.(tfprotov6.ActionServer).InvokeAction(ctx, request)
	w.Must(err)

	var lines []string
	for event := range stream.Events {
		switch e := event.Type.(type) {
		case tfprotov6.ProgressInvokeActionEventType:
			lines = append(lines, e.Message)
		case tfprotov6.CompletedInvokeActionEventType:
			diagnostics = e.Diagnostics
		}
	}
	return strings.Join(lines, "\n"), diagnostics
}
