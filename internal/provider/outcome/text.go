package outcome

import (
	"context"
	"net"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Text converts a Go string to a Terraform string. The empty string becomes null.
func Text(text string) types.String {
	if text == "" {
		return types.StringNull()
	}
	return types.StringValue(text)
}

// KnownOrNull returns null if v is unknown.
func KnownOrNull(v types.String) types.String {
	if v.IsUnknown() {
		return types.StringNull()
	}
	return v
}

// Texts converts a slice of strings to a Terraform list.
func Texts(texts []string) types.List {
	value, diags := types.ListValueFrom(context.Background(), types.StringType, texts)
	if diags.HasError() {
		return types.ListUnknown(types.StringType)
	}
	return value
}

// Ports returns published ports as the attribute "endpoints" has them, such as "tcp://0.0.0.0:80".
func Ports(ports []app.Published) (all []string) {
	for _, p := range ports {
		address := "0.0.0.0"
		if p.Address.IsValid() {
			address = p.Address.String()
		}
		all = append(all, p.Protocol+"://"+net.JoinHostPort(address, p.ListenText()))
	}
	return all
}
