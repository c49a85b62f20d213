"""FastAPI as its tutorial has it: files have a Last-Modified, and no Cache-Control."""

from typing import Annotated

from fastapi import Cookie, FastAPI, Header, HTTPException, Request, Response, UploadFile
from fastapi.responses import FileResponse

app = FastAPI()


def invoice_for(user):
    if user != "ann":
        raise HTTPException(403)
    return FileResponse("invoice.txt")


@app.get("/invoice/cookie")
def by_cookie(user: Annotated[str, Cookie()] = ""):
    return invoice_for(user)


@app.get("/invoice/bearer")
def by_bearer(authorization: Annotated[str, Header()] = ""):
    return invoice_for(authorization.removeprefix("Bearer "))


@app.get("/invoice/key")
def by_key(x_api_key: Annotated[str, Header()] = ""):
    return invoice_for(x_api_key)


@app.get("/client/")
def client(request: Request):
    return Response(request.client.host)


@app.post("/upload")
async def upload(file: UploadFile):
    return Response(await file.read())
