"""Django with its admin and default middleware. Run as a script, it makes its database."""

import django
from django.conf import settings

settings.configure(
    SECRET_KEY="test",
    ALLOWED_HOSTS=["127.0.0.1", "localhost"],
    ROOT_URLCONF=__name__,
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "site.db"}},
    INSTALLED_APPS=[
        f"django.contrib.{name}"
        for name in ["admin", "auth", "contenttypes", "sessions", "messages", "staticfiles"]
    ],
    MIDDLEWARE=[
        "django.middleware.security.SecurityMiddleware",
        "whitenoise.middleware.WhiteNoiseMiddleware",
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.middleware.csrf.CsrfViewMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
        "django.contrib.messages.middleware.MessageMiddleware",
    ],
    TEMPLATES=[
        {
            "BACKEND": "django.template.backends.django.DjangoTemplates",
            "APP_DIRS": True,
            "OPTIONS": {
                "context_processors": [
                    "django.template.context_processors.request",
                    "django.contrib.auth.context_processors.auth",
                    "django.contrib.messages.context_processors.messages",
                ]
            },
        }
    ],
    PASSWORD_HASHERS=["django.contrib.auth.hashers.MD5PasswordHasher"],
    STATIC_URL="/static/",
    WHITENOISE_USE_FINDERS=True,
    MEDIA_ROOT="media",
    MEDIA_URL="/media/",
    LOGIN_REDIRECT_URL="/",
    LOGOUT_REDIRECT_URL="/",
)
django.setup()

# These need the settings.
from django.contrib import admin, messages
from django.contrib.auth.models import User
from django.contrib.auth.views import LoginView, LogoutView
from django.core.files.storage import default_storage
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.http import Http404, HttpResponse
from django.shortcuts import redirect
from django.template import RequestContext, Template
from django.urls import path
from django.views.static import serve

HOME = """
<h1>Hello {{ user }}</h1><p>{{ messages|join:"" }}</p>
<form method="post">{% csrf_token %}<input name="note"></form>
"""


def home(request):
    if request.method == "POST":
        messages.info(request, request.POST["note"])
        return redirect("/")
    return HttpResponse(Template(HOME).render(RequestContext(request)))


def draft(request):
    if not request.user.is_staff:
        raise Http404
    return HttpResponse("The draft")


def upload(request):
    name = request.POST["name"]
    default_storage.delete(name)
    return HttpResponse(default_storage.url(default_storage.save(name, request.FILES["file"])))


urlpatterns = [
    path("", home),
    path("admin/", admin.site.urls),
    path("login/", LoginView.as_view(template_name="admin/login.html")),
    path("logout/", LogoutView.as_view()),
    path("draft/", draft),
    path("upload/", upload),
    path("fail/", lambda request: 1 / 0),
    path("link/", lambda request: HttpResponse(request.build_absolute_uri("/draft/"))),
    path("media/<path:path>", serve, {"document_root": "media"}),
]
application = get_wsgi_application()

if __name__ == "__main__":
    call_command("migrate")
    User.objects.create_superuser("ann", password="secret")
    User.objects.create_user("bob", password="secret")
