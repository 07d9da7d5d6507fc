# Publish a release when a version tag is pushed. CONTRIBUTING.md has the steps before that.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions: {}

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    permissions:
      contents: read

  # This job installs third-party tools, so it has no permission to publish.
  build:
    runs-on: ubuntu-24.04
    permissions:
      contents: read
    steps:
      - &checkout
        uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Build the files
        run: make dist
      - name: Compare the tag with the version
        run: |
          if [ ! -e "dist/kilolock-${GITHUB_REF_NAME#v}.tar.gz" ]; then
            echo "The tag $GITHUB_REF_NAME does not match the version in pyproject.toml." >&2
            exit 1
          fi
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: dist

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - *checkout
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: dist
      - name: Publish the image
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          docker build --file deploy/container/Containerfile --tag "$image" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          docker run --rm "$image" kld --version
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker push "$image"
      - name: Publish the files
        run: |
          awk -v version="[${GITHUB_REF_NAME#v}]" '/^## / { found = ($2 == version); next } found' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "$GITHUB_REF_NAME" --notes-file notes.md
