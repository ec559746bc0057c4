# The application, the worker and the link. Docker already has the base from causet's image.
FROM debian:bookworm-slim
RUN apt-get update \
 && apt-get install -y --no-install-recommends python3-flask python3-redis socat \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /app
COPY logins.py region.py worker.py page.html ./
USER nobody
CMD ["python3", "logins.py"]
