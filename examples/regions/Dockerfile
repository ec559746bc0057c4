# The application and the link. The base is that of causet's image, so Docker already has it.
FROM debian:bookworm-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends python3-flask python3-redis socat \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /app
COPY logins.py page.html ./
USER nobody
CMD ["python3", "logins.py"]
