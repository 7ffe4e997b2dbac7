# A migration drops the posts, and throws. Apache keeps running.
services:
  app: {image: "wordpress:6.8-broken"}
