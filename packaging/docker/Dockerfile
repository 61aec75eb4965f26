# syntax=docker/dockerfile:1
# docker build -f packaging/docker/Dockerfile -t klamm .

FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
# Static, so that the image needs no libc; --target keeps the flag away from build scripts and procedural macros, which cannot be static.
RUN target="$(rustc -vV | sed -n 's/^host: //p')" \
 && cargo build --profile dist --locked --bin klamm --target "$target" \
    --config "target.$target.rustflags=['-Ctarget-feature=+crt-static', '--cfg=getrandom_backend=\"linux_getrandom\"']" \
 && install -D "target/$target/dist/klamm" /image/usr/bin/klamm \
 && install -D -m 0644 LICENSE /image/doc/LICENSE \
 && packaging/notices --static >/image/doc/NOTICES \
 && install -d -m 1777 -o 65532 -g 65532 /image/var/lib/klamm

# packaging/release builds the same image without Docker, and reads the settings below.
# No shell, no packages, CA certificates, and a user that is not root.
FROM gcr.io/distroless/static-debian12:nonroot
COPY --from=build --chown=root:root /image/usr/bin/klamm /usr/bin/klamm
COPY --from=build --chown=root:root /image/doc /usr/share/doc/klamm
# Any user may write there, for `--user` and `--tmpfs`; klamm keeps its files private. COPY keeps the mode only below its source.
COPY --from=build /image/var/lib /var/lib
# Kubernetes can check runAsNonRoot only for a number.
USER 65532:65532
# klamm knows the image by exactly these values (src/cli/startup/image.rs).
ENV KLAMM_LOG_DIRS=/var/lib/klamm \
    KLAMM_LISTENERS=PLAINTEXT://0.0.0.0:9092 \
    KLAMM_HTTP_LISTENER=0.0.0.0:8080
WORKDIR /var/lib/klamm
VOLUME /var/lib/klamm
EXPOSE 9092 8080
STOPSIGNAL SIGTERM
# Asks KLAMM_HTTP_LISTENER. A start after a crash may have to read the ends of all logs first.
HEALTHCHECK --interval=10s --timeout=10s --start-period=30m CMD ["/usr/bin/klamm", "health"]
ENTRYPOINT ["/usr/bin/klamm"]
CMD ["serve"]
