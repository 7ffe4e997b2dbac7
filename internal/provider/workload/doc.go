// Package workload implements the attributes, planning and CRUD operations that homelabops_app and homelabops_instance share. Each
// resource adds its own behavior by implementing Kind. Package server/plan decides how a change is rolled out.
package workload
