# Miniflux refuses an address without a scheme.
services:
  app:
    environment: {BASE_URL: news.example.net}
