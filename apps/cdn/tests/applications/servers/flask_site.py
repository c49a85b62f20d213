"""Flask, with its session in a signed cookie."""

import flask
from flask import request, session

application = flask.Flask(__name__)
application.secret_key = "test"


@application.route("/cart", methods=["GET", "POST"])
def cart():
    if request.method != "POST":
        return "+".join(session.get("cart", ["empty"]))
    session["cart"] = [*session.get("cart", []), request.form["item"]]
    return flask.redirect(flask.url_for("cart", _external=True))


@application.get("/greeting")
def greeting():
    language = request.accept_languages.best_match(["en", "de"])
    headers = {"Vary": "Accept-Language", "Cache-Control": "max-age=600"}
    return {"en": "Hello", "de": "Hallo"}[language], headers


@application.get("/cookies")
def cookies():
    response = flask.make_response("+".join(sorted(request.cookies)))
    for name in "abc":
        response.set_cookie(name, name * 3000, max_age=600)
    return response


@application.get("/export")
def export():
    return (f"{row},{row * row}\n" for row in range(5000)), {"Content-Type": "text/csv"}
