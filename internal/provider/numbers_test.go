package provider_test

import (
	"math/big"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tftypes"
)

func TestRefreshedNumbersHaveTheSamePrecisionAsInAStateFile(t *testing.T) {
	t.Parallel()
	_, r := served(t)
	r.MustNot("refresh", r.Refresh())
	numbers := 0
	r.Must(tftypes.Walk(r.State, func(path *tftypes.AttributePath, value tftypes.Value) (bool, error) {
		if value.Type().Is(tftypes.Number) && !value.IsNull() {
			var n big.Float
			r.Must(value.As(&n))
			if numbers++; n.Prec() != 512 {
				t.Errorf("%s has a precision of %d", path, n.Prec())
			}
		}
		return true, nil
	}))
	if numbers == 0 {
		t.Error("the state has no number")
	}
}
