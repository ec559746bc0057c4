"""The web server of tests/system/web/servers.rs, with Flask."""

import logging
import os
import time

import causet
from causet.wsgi import CausalMiddleware
from flask import Flask, jsonify, request

app = Flask(__name__)
session = causet.Session(os.environ["NODE"], deadline=60)
app.wsgi_app = CausalMiddleware(
    app.wsgi_app, session=session, secret="one for all servers", strict=os.environ["POLICY"] == "Strict"
)


@app.after_request
def add_headers(response):
    response.headers["Access-Control-Allow-Origin"] = request.headers.get("Origin", "*")
    response.headers["Access-Control-Allow-Credentials"] = "true"
    if "cache" in request.args:
        response.headers["Cache-Control"] = request.args["cache"]
    return response


@app.post("/put")
def put():
    request.environ["causet"].put(request.args["key"], request.args["value"])
    return jsonify(None)


@app.get("/get")
def get():
    entry = request.environ["causet"].get(request.args["key"])
    time.sleep(int(request.args.get("pause", 0)) / 1000)
    return {"value": entry and entry.value, "stale": request.environ["causet"].may_be_stale}


logging.getLogger("werkzeug").setLevel(logging.WARNING)
app.run(port=int(os.environ["PORT"]))
