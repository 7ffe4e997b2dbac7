package outcome

import (
	"context"
	"encoding/json"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// observationKey is the private state key for the workload as last read from the server. Plans use this snapshot instead of live data,
// because Terraform plans twice and the results must match. It holds more than the attributes do, such as hashes and the leftovers of
// an interrupted apply.
const observationKey = "observation"

// Private can read private state.
type Private interface {
	GetKey(ctx context.Context, key string) ([]byte, diag.Diagnostics)
}

// PrivateSetter can write private state.
type PrivateSetter interface {
	SetKey(ctx context.Context, key string, value []byte) diag.Diagnostics
}

// SaveObserved saves the observed App in private state.
func SaveObserved(ctx context.Context, to PrivateSetter, a inventory.App) diag.Diagnostics {
	return Save(ctx, to, observationKey, observationOf(a))
}

// LoadObserved loads the App that SaveObserved saved, and reports whether there was one. A copy that can't be decoded is a warning, because the next
// refresh replaces it.
func LoadObserved(ctx context.Context, from Private) (a inventory.App, kept bool, diags diag.Diagnostics) {
	var o anyObservation
	if kept, diags = Load(ctx, from, observationKey, &o); !kept {
		return inventory.App{}, false, diags
	}
	return o.toCurrentFormat().app(), true, diags
}

// Save writes a value to private state. Its JSON must have app.Format in the field "format".
func Save(ctx context.Context, to PrivateSetter, key string, value any) diag.Diagnostics {
	text, err := json.Marshal(value)
	if err != nil {
		return diag.Diagnostics{diag.NewErrorDiagnostic("Could not write private state", err.Error()+". Please report this as a bug.")}
	}
	return to.SetKey(ctx, key, text)
}

// Load reads what Save has written, and reports whether it could. It refuses a newer format.
func Load(ctx context.Context, from Private, key string, into any) (bool, diag.Diagnostics) {
	text, diags := from.GetKey(ctx, key)
	if diags.HasError() || len(text) == 0 {
		return false, diags
	}
	var header struct{ Format int }
	err := json.Unmarshal(text, &header)
	if newer := app.CheckFormat("the private state of this resource", header.Format); newer != nil {
		return false, append(diags, connection.TooOld("read the state", newer))
	}
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		diags.AddWarning("Could not read private state", "The provider ignores a part of the state that it can't decode: "+err.Error()+".")
	}
	return err == nil, diags
}
