# Publishes a release when its tag, such as v0.2.0, is pushed. docs/design/recipes.md has the steps before that.
# In the repository's settings, Pages needs the source "GitHub Actions", and the environment github-pages must admit
# the tags v*. After the first release, make the two packages on ghcr.io public.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

concurrency: release

defaults:
  run:
    shell: bash # with pipefail

jobs:
  # Only this job runs the repository's code and its dependencies, and it can publish nothing.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # tools/version.sh reads the history
          persist-credentials: false
      - name: Check that the tag names this source
        run: |
          version=$(tools/version.sh)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but tools/version.sh prints $version."
            exit 1
          fi
      - uses: actions/setup-go@v7
        with:
          go-version-file: go.mod
          cache: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          package-manager-cache: false
      - run: make dist image
      - name: Pack the chart, and take the notes from CHANGELOG.md
        run: |
          version=${GITHUB_REF_NAME#v}
          helm package charts/warren --version "$version" --app-version "$version" --destination bin/chart
          awk -v version="$version" '/^## / { wanted = $2 == version; next } wanted' CHANGELOG.md |
            sed -E "s,\]\(([^):#]+[)#]),]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/\1,g" >bin/notes.md
          test -s bin/notes.md
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: |
            bin/dist
            bin/image
            bin/chart
            bin/notes.md
          if-no-files-found: error
      - run: make site BASE="/${GITHUB_REPOSITORY#*/}/"
      - uses: actions/upload-pages-artifact@v5
        with:
          path: bin/site

  registry:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - name: Log in
        env:
          TOKEN: ${{ github.token }}
        run: |
          skopeo login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
      - name: Push the image and the chart
        run: |
          for tag in "${GITHUB_REF_NAME#v}" latest; do
            skopeo copy --all --preserve-digests oci:image "docker://ghcr.io/${GITHUB_REPOSITORY,,}:$tag"
          done
          helm push chart/warren-*.tgz "oci://ghcr.io/${GITHUB_REPOSITORY_OWNER,,}/charts"

  # The release announces the image and the chart, so it comes after them.
  release:
    needs: registry
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - name: Publish the archives, the packages and their checksums
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd dist && sha256sum --check SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag \
            --title "Warren ${GITHUB_REF_NAME#v}" --notes-file notes.md

  site:
    needs: release
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
