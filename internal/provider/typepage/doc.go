// Package typepage generates the documentation page of the App types.
package typepage

//go:generate go run ./write
