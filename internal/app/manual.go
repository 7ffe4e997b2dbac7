package app

// ManualURL is the base URL of the user documentation, the repository's docs/ folder. Messages append the path of a page to it.
const ManualURL = "https://github.com/homelabops/terraform-provider-homelabops/blob/main/docs/"
